package record

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/legacytest"
)

// listLegacy returns a line for each record: offset, timestamp, key, value.
func listLegacy(t *testing.T, p []byte) string {
	t.Helper()
	var out strings.Builder
	for {
		b, rest, err := NextLegacy(p)
		if err == io.EOF {
			return out.String()
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := b.CheckSum(); err != nil {
			t.Fatal(err)
		}
		if err := b.Iterate(Limits{}, func(r Record) error {
			fmt.Fprintf(&out, "%d %d %s %s\n", r.Offset, r.Timestamp, quoted(r.Key), quoted(r.Value))
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		p = rest
	}
}

func quoted(p []byte) string {
	if p == nil {
		return "null"
	}
	return fmt.Sprintf("%q", p)
}

func TestLegacyRecordsAreRead(t *testing.T) {
	records := []legacytest.Record{
		{Offset: 40, Timestamp: 1000, Key: []byte("a"), Value: []byte("one")},
		{Offset: 43, Timestamp: 3000, Value: []byte{}}, // compaction left a gap in front
		{Offset: 44, Timestamp: 2000, Key: []byte("b")},
		// Longer than a window.
		{Offset: 50, Timestamp: 2500, Key: []byte{}, Value: bytes.Repeat([]byte("0123456789abcdef"), 40_000)},
		{Offset: 51, Timestamp: 2600, Key: []byte("c"), Value: []byte("last")},
	}
	for magic := int8(0); magic <= 1; magic++ {
		for codec := int8(legacytest.None); codec <= legacytest.LZ4; codec++ {
			for _, appended := range []int64{0, 9000} {
				if magic == 0 && appended > 0 {
					continue
				}
				t.Run(fmt.Sprintf("format %d, %s, append time %d", magic, Codec(codec), appended), func(t *testing.T) {
					var want strings.Builder
					largest := int64(NoTimestamp)
					for _, r := range records {
						timestamp := r.Timestamp
						if magic == 0 {
							timestamp = NoTimestamp
						} else if appended > 0 {
							timestamp = appended
						}
						largest = max(largest, timestamp)
						fmt.Fprintf(&want, "%d %d %s %s\n", r.Offset, timestamp, quoted(r.Key), quoted(r.Value))
					}
					p := legacytest.Append(nil, legacytest.Set{Magic: magic, Codec: codec, AppendTime: appended}, records...)
					if got := listLegacy(t, p); got != want.String() {
						t.Fatalf("got\n%.400s\nwant\n%.400s", got, want.String())
					}
					b, _, _ := NextLegacy(p)
					base, err := b.BaseOffset(Limits{})
					if err != nil || base != 40 || b.Magic() != magic || b.LogAppendTime() != (appended > 0) {
						t.Fatalf("base %d, magic %d, append time %v, %v", base, b.Magic(), b.LogAppendTime(), err)
					}
					if codec != legacytest.None && (b.LastOffset() != 51 || b.MaxTimestamp() != largest) {
						t.Fatalf("last offset %d, largest timestamp %d", b.LastOffset(), b.MaxTimestamp())
					}
				})
			}
		}
	}
}

// The entries were written by Kafka 2.8.2.
func TestLegacyEntriesOfKafkaAreRead(t *testing.T) {
	for name, c := range map[string]struct{ entry, want string }{
		"format 0, lz4":    {"00000000000000210000016e577aae730003ffffffff0000016004224d1860401a510100001200010091170000003da347cb410f00f819046b6579320000002b76616c7565206e756d626572203233206f6620666d74302d6c7a34206162630300013900fa060000180000002a63835fc70000ffffffff0000001c450019344500003300c10000001900000031769d93f70e00007f005a340000001f3a0019353a00067300951a00000034ed127d103d005a35000000223d001c363d00064000951b00000037f53a082740005a360000002540001f37400000064300951c0000003a275cabf343005a300000002843001f38430003064600951d000000393984c4283c010b81011f39420006064500951e0000002eb94e447c8b0000ca010a85012933304900012a003000001f850140b67721b00d000185011d3385012933313a000677009520000000127e6f95c83d001334000200020010216301404c7847e00d00015b0000a3010a63011e335f0250626361626300000000", "23 -1 \"key2\" \"value number 23 of fmt0-lz4 abcabcabcabcabc\"\n24 -1 null \"value number 24 of fmt0-lz4 \"\n25 -1 \"key4\" \"value number 25 of fmt0-lz4 abc\"\n26 -1 \"key5\" \"value number 26 of fmt0-lz4 abcabc\"\n27 -1 \"key6\" \"value number 27 of fmt0-lz4 abcabcabc\"\n28 -1 \"key0\" \"value number 28 of fmt0-lz4 abcabcabcabc\"\n29 -1 null \"value number 29 of fmt0-lz4 abcabcabcabcabc\"\n30 -1 \"key2\" \"value number 30 of fmt0-lz4 \"\n31 -1 \"key3\" \"value number 31 of fmt0-lz4 abc\"\n32 -1 \"key4\" null\n33 -1 \"key5\" \"value number 33 of fmt0-lz4 abcabcabc\"\n"},
		"format 0":         {"000000000000000a00000012cc4f49d80000000000046b657933ffffffff", "10 -1 \"key3\" null\n"},
		"format 1, snappy": {"000000000000000a000001adc6ad0bdd010200000174876ea710ffffffff0000019782534e41505059000000000100000001000001838506000019013438fc97854f010000000174876e80011898046b6579300000001e76616c7565206e756d6265722030206f6620666d74312d736e6170707920012b01371c0000003b936520b101091c0174876e83e80000054410310000002132440000313e44000861626301442c000000020000003e8ceac9e311470487d00d4710320000002432470000324a4700194a200300000041464102f0114a048bb80d4a103300000027324a000033564a00194d200400000040d39f37ac114d248fa0ffffffff0000002a3249000034624900194c2005000000475db9e33d114c0493880d9918350000002d76613d6e00356e500019532006000000386e1007f911530497700d53003642c10100363e530021770c0000000721c10c7f9d4c021144049b580d44410536c10100373e4400198b000821c10cd069acce1147049f400d47410836c10100384a4700194a20090000003d2f224cfa114a04a3282d7436bd0100395646001949200a0000001acb8f6955114934a710000000046b657933ffffffff", "0 1600000000000 \"key0\" \"value number 0 of fmt1-snappy \"\n1 1600000001000 \"key1\" \"value number 1 of fmt1-snappy abc\"\n2 1600000002000 \"key2\" \"value number 2 of fmt1-snappy abcabc\"\n3 1600000003000 \"key3\" \"value number 3 of fmt1-snappy abcabcabc\"\n4 1600000004000 null \"value number 4 of fmt1-snappy abcabcabcabc\"\n5 1600000005000 \"key5\" \"value number 5 of fmt1-snappy abcabcabcabcabc\"\n6 1600000006000 \"key6\" \"value number 6 of fmt1-snappy \"\n7 1600000007000 \"key0\" \"value number 7 of fmt1-snappy abc\"\n8 1600000008000 \"key1\" \"value number 8 of fmt1-snappy abcabc\"\n9 1600000009000 null \"value number 9 of fmt1-snappy abcabcabc\"\n10 1600000010000 \"key3\" null\n"},
		"format 1, gzip":   {"000000000000000a00000146fa9c3a32010100000174876ea710ffffffff000001301f8b08000000000000ff6360800333d38db79f3202198c25ed790d201196ecd44a03202d539698539aaa90579a9b945aa460a0909fa690965b62a89b5e9559a000d50dd268e9bcc07525cc84e61750130c81b43c8a0986a826242625430d6102621b5599e99d3043da2f400d3102d24a28861861188230871988ed17cce6f68199d3bd036a8e3190564531c7189b3908a35880d82ec8a8a11c6654ff82ff4000e468a0186382c3188449ac40ecaa77f1b204cca4c91d50479902696d14d34c719b8630900d146936bb2c8260064e2f801a688611696658238d1d14693bbf9b64c24c981d8114eda891668e2bd238409136ffd4d1349821f31d90621e35d22cf0441a27105bcfd91627023367b10634a45123cc127f847101b1d4e9fecc509831cb0560710f320e009f7b677df1020000", "0 1600000000000 \"key0\" \"value number 0 of fmt1-gzip \"\n1 1600000001000 \"key1\" \"value number 1 of fmt1-gzip abc\"\n2 1600000002000 \"key2\" \"value number 2 of fmt1-gzip abcabc\"\n3 1600000003000 \"key3\" \"value number 3 of fmt1-gzip abcabcabc\"\n4 1600000004000 null \"value number 4 of fmt1-gzip abcabcabcabc\"\n5 1600000005000 \"key5\" \"value number 5 of fmt1-gzip abcabcabcabcabc\"\n6 1600000006000 \"key6\" \"value number 6 of fmt1-gzip \"\n7 1600000007000 \"key0\" \"value number 7 of fmt1-gzip abc\"\n8 1600000008000 \"key1\" \"value number 8 of fmt1-gzip abcabc\"\n9 1600000009000 null \"value number 9 of fmt1-gzip abcabcabc\"\n10 1600000010000 \"key3\" null\n"},
	} {
		p, err := hex.DecodeString(c.entry)
		if err != nil {
			t.Fatal(err)
		}
		if got := listLegacy(t, p); got != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, c.want)
		}
	}
}

func TestBadLegacyEntriesAreRefused(t *testing.T) {
	good := legacytest.Append(nil, legacytest.Set{Magic: 1, Codec: legacytest.Gzip}, legacytest.Record{Offset: 7, Value: []byte("v")})
	for n := range good {
		want := io.ErrUnexpectedEOF
		if n == 0 {
			want = io.EOF
		}
		if _, rest, err := NextLegacy(good[:n]); !errors.Is(err, want) || len(rest) != n {
			t.Fatalf("%d of %d bytes: %v", n, len(good), err)
		}
	}
	for name, c := range map[string]struct {
		at    int
		value byte
	}{"format 2": {atMagic, 2}, "a negative length": {atLength, 0x80}, "a length below the least": {atLength + 3, 5}} {
		p := bytes.Clone(good)
		p[c.at] = c.value
		if _, _, err := NextLegacy(p); !errors.Is(err, ErrBatch) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The checksum finds each changed byte behind it. A reader that does not check it survives the
	// change.
	for at := atMagic + 1; at < len(good); at++ {
		p := bytes.Clone(good)
		p[at] ^= 0x55
		b, _, err := NextLegacy(p)
		if err != nil {
			t.Fatal(err)
		}
		if codeOf(t, b.CheckSum()) != codeCorruptMessage {
			t.Errorf("byte %d: the checksum fits", at)
		}
		var bad *CheckError
		if err := b.Iterate(Limits{}, func(Record) error { return nil }); err != nil && !errors.As(err, &bad) {
			t.Errorf("byte %d: %v", at, err)
		}
	}
}

func TestLegacyBombsAreRefusedWithinTheirBudget(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	for _, codec := range []int8{legacytest.Gzip, legacytest.Snappy, legacytest.LZ4} {
		p := legacytest.Append(nil, legacytest.Set{Magic: 1, Codec: codec}, legacytest.Record{Offset: 7, Value: make([]byte, 80<<20)})
		b, _, err := NextLegacy(p)
		if err != nil {
			t.Fatal(err)
		}
		used := allocated(func() { err = b.Iterate(Limits{MaxRaw: 1 << 20}, func(Record) error { return nil }) })
		if code := codeOf(t, err); code != codeMessageTooLarge || used > spent {
			t.Errorf("%s: code %d, %v, %d bytes allocated", Codec(codec), code, err, used)
		}
	}
}
