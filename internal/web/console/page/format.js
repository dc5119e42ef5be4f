// Numbers, times and users' text for display.

/** Formats an integer exactly. @param {Int | bigint} n */
export const count = (n) => BigInt(n).toLocaleString("en-US");

/** @param {Int | bigint} n @param {string} noun */
export const counted = (n, noun) => `${count(n)} ${noun}${BigInt(n) === 1n ? "" : "s"}`;

/** Formats a number with about three digits. @param {number} n */
export const rounded = (n) => n.toLocaleString("en-US", { maximumFractionDigits: n < 1 ? 2 : n < 100 ? 1 : 0 });

/** @param {Int} size */
export function bytes(size) {
  const n = Number(size);
  const power = Math.min(Math.floor(Math.log10(Math.max(n, 1)) / 3), 5);
  return `${rounded(power ? n / 1000 ** power : Math.round(n))} ${["B", "kB", "MB", "GB", "TB", "PB"][power]}`;
}

/** @param {number} n */
export const byteRate = (n) => `${bytes(n)}/s`;

/** @type {[number, string][]} */
const units = [[864e11, "d"], [36e11, "h"], [6e10, "min"], [1e9, "s"], [1e6, "ms"], [1e3, "µs"]];

/** @param {Int} nanoseconds */
export function duration(nanoseconds) {
  const n = Number(nanoseconds);
  const [size, unit] = units.find(([least]) => n >= least) ?? [1e3, "µs"];
  return n ? `${rounded(n / size)} ${unit}` : "0";
}

/** Formats a local time, with the date unless it is today. @param {Date} date @param {boolean} [precise] adds ms */
export function clock(date, precise) {
  const time = date.toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: precise ? 3 : undefined });
  return date.toDateString() === new Date().toDateString() ? time : `${date.toLocaleDateString("sv-SE")} ${time}`;
}

/** Formats sorted numbers, such as 0-2, 5. @param {number[]} numbers */
export function ranges(numbers) {
  return numbers.map((n, i) => {
    const follows = numbers[i - 1] === n - 1;
    if (follows) return numbers[i + 1] === n + 1 ? "" : `-${n}`;
    return i ? `, ${n}` : `${n}`;
  }).join("");
}

/**
 * Replaces control, zero-width and bidirectional characters by escapes, so that a text cannot hide or reorder anything.
 * @param {string} text @param {boolean} [lines] keeps line feeds and tabs
 */
export function visible(text, lines) {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (c) => {
    if (c === "\n" || c === "\t") return lines ? c : JSON.stringify(c).slice(1, -1);
    return `\\u{${c.codePointAt(0)?.toString(16)}}`;
  });
}

/**
 * Splits JSON into tokens with indentation. Each literal stays as it is written, so no number is rounded.
 * @param {string} text
 * @returns {{kind: string, text: string}[] | null} null unless the text is an object or an array of moderate depth
 */
export function jsonTokens(text) {
  if (!/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text); // only checks the syntax
  } catch {
    return null;
  }
  const words = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s[\]{},:"]+/g) ?? [];
  const tokens = [];
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(depth)}`;
  for (const [i, word] of words.entries()) {
    const next = words[i + 1];
    if (word === "{" || word === "[") {
      if (++depth > 40) return null;
      tokens.push({ kind: "", text: next === "}" || next === "]" ? word : word + newLine() });
    } else if (word === "}" || word === "]") {
      depth--;
      tokens.push({ kind: "", text: words[i - 1] === "{" || words[i - 1] === "[" ? word : newLine() + word });
    } else if (word === "," || word === ":") {
      tokens.push({ kind: "", text: word + (word === "," ? newLine() : " ") });
    } else {
      tokens.push({ kind: next === ":" ? "name" : word[0] === '"' ? "string" : "literal", text: visible(word) });
    }
  }
  return tokens;
}
