package report

// pageStyle is the layout of the page. The style of the charts defines the colours. Charts exist in
// up to three widths, and the style shows the one that fits.
const pageStyle = `
*{box-sizing:border-box}
body{margin:0;background:var(--paper);color:var(--ink);font:15px/1.5 system-ui,-apple-system,'Segoe UI',Roboto,sans-serif}
header,main{max-width:1320px;margin:0 auto;padding:0 24px}
header{padding-top:28px}
h1{font-size:28px;line-height:1.25;margin:4px 0 8px;max-width:34em;text-wrap:balance;overflow-wrap:anywhere}
.sub{color:var(--quiet);max-width:62em}
.lead{margin:16px 0 8px}.lead .chart{max-width:720px}
#soundness{border-left:3px solid var(--good);padding-left:12px;margin:14px 0;max-width:70em}#soundness.doubtful{border-color:var(--s4)}
#soundness.bad{border-color:var(--bad)}#soundness details{margin:2px 0}
#summary td,#summary th{padding:7px 14px 7px 0}#summary a{font-weight:600;text-decoration:none}
#summary .what{display:block;max-width:34em;font-size:12.5px}#summary td:not(.left){white-space:nowrap}#summary th[scope=row]{min-width:13em}
.better{color:var(--good)}.worse{color:var(--bad)}.under{display:block;font-size:12px;color:var(--quiet);font-weight:400}
.code{color:var(--quiet);font-weight:400;font-size:14px;margin-left:6px}
h2{font-size:20px;margin:40px 0 8px;padding-top:14px;border-top:1px solid var(--rule);overflow-wrap:anywhere}
h3{font-size:15px;margin:0}
p{margin:6px 0}
a{color:var(--s0)}
.kind,.quiet,figcaption p{color:var(--quiet)}
.kind{margin:0;font-size:13px;text-transform:uppercase;letter-spacing:.06em}
.verdict{padding-left:12px;border-left:3px solid var(--s0);max-width:70em}
.note{border-left:3px solid var(--quiet);padding-left:12px;max-width:70em}
.note.bad{border-color:var(--bad)}
.facts{display:grid;grid-template-columns:max-content 1fr;gap:2px 14px;margin:8px 0}
.facts dt{font-weight:600}.facts dd{margin:0}
figure{margin:18px 0;min-width:0}
.aside{opacity:0}.alone{margin-top:24px}
.explained{color:var(--quiet)}
figcaption p,.explained{font-size:13px;margin:2px 0 8px;max-width:60em}
.chart{display:block;width:100%;height:auto;overflow:visible}
.pair{display:grid;grid-template-columns:1fr;gap:0 40px}
.pair>*{min-width:0}
.scroll{overflow-x:auto;margin:12px 0;background:linear-gradient(to right,var(--paper) 40%,transparent) local,
linear-gradient(to left,var(--paper) 40%,transparent) 100% 0 local,linear-gradient(to right,var(--rule),transparent),
linear-gradient(to left,var(--rule),transparent) 100% 0;background-size:32px 100%,32px 100%,14px 100%,14px 100%;background-repeat:no-repeat}
table{border-collapse:collapse;font-size:14px;font-variant-numeric:tabular-nums}
caption{text-align:left;color:var(--quiet);font-size:13px;padding-bottom:4px}
th,td{padding:4px 12px 4px 0;border-bottom:1px solid var(--rule);text-align:right;vertical-align:top}
tr:has(+ tr .aside)>*{border-bottom:none;padding-bottom:0}
.left{text-align:left}
th:first-child{font-weight:400;padding-right:20px}
thead th{font-weight:600;color:var(--quiet);white-space:nowrap}
th .quiet{font-size:12.5px;display:block}
#environment td{overflow-wrap:anywhere;min-width:8em}
details{margin:10px 0}details td:last-child:not(.left){text-align:left;min-width:16em}
summary{cursor:pointer;color:var(--s0)}
.uncarried{color:var(--quiet)}
td:has(>.dot){white-space:nowrap}
.dot{display:inline-block;width:10px;height:10px;border-radius:5px;margin-right:6px}
.d0{background:var(--s0)}.d1{background:var(--s1)}.d2{background:var(--s2)}.d3{background:var(--s3)}.d4{background:var(--s4)}.d5{background:var(--s5)}
pre{background:color-mix(in srgb,var(--rule) 35%,transparent);padding:10px 14px;border-radius:6px;overflow-x:auto;font-size:13px}
button{font:inherit;padding:3px 12px;border:1px solid var(--quiet);border-radius:6px;background:none;color:inherit;cursor:pointer}
:focus-visible{outline:2px solid var(--s0);outline-offset:2px}
.toggle[role=button]{cursor:pointer}.off{opacity:.35}
#tip{position:fixed;pointer-events:none;background:var(--ink);color:var(--paper);font-size:12.5px;line-height:1.35;padding:5px 9px;border-radius:5px;
white-space:pre-line;max-width:260px;z-index:2}
.w2-2,.w2-3,.w3-3{display:none}
@media(min-width:700px){#environment th[scope=row]{white-space:nowrap}.w1-2,.w1-3{display:none}.w2-2,.w2-3{display:block}.w2-2 .chart{max-width:900px}}
@media(min-width:1200px){.pair{grid-template-columns:1fr 1fr}.w2-3{display:none}.w3-3{display:block}}
@media(max-width:700px){#summary .what{display:none}#summary th[scope=row]{min-width:7em}
#environment th[scope=row]{overflow-wrap:anywhere;min-width:8em}header,main{padding:0 16px}header{padding-top:16px}h1{font-size:22px}
#summary thead th{white-space:normal}#summary td,#summary th{padding-right:8px}.facts{grid-template-columns:1fr}th,td{padding-right:9px;font-size:13px}}
@media print{.toggle{cursor:auto}details{display:block}}
`
