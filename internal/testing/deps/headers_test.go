package deps

import (
	"regexp"
	"strings"
	"testing"
)

// headerByHand matches code that writes an API key as bytes, or a correlation ID with a null client ID.
var headerByHand = regexp.MustCompile(`(?:Append|Put)Uint16\(.*, (?:uint16\()?(?:wire\.|nodecall\.|\w+\.)?(?:Key\w*|\w*[a-z]Key|key|api)\)` +
	`|byte\((?:\w+\.)?\w*[kK]ey\w* ?>> ?8\)|\b0, 0, 0, [01], (?:255, 255|0xff, 0xff)\b`)

func TestOnlyNodecallWritesRequestHeaders(t *testing.T) {
	for _, line := range []string{
		"append(b, 0, 0, 0, 0, 255, 255, 0)", "order.AppendUint16(nil, uint16(wire.KeyListOffsets))", "be.AppendUint16(p, uint16(api))",
		"binary.BigEndian.AppendUint16(nil, Key)", "[]byte{byte(key >> 8), byte(key)}", "binary.BigEndian.AppendUint16(ask, uint16(streamKey))",
	} {
		if !headerByHand.MatchString(line) {
			t.Errorf("%s is not found", line)
		}
	}
	for path, text := range goSources(t) {
		// Fuzz targets make requests that no encoder would write.
		if strings.HasPrefix(path, "internal/nodecall/") || strings.HasPrefix(path, "fuzz/") {
			continue
		}
		for i, line := range strings.Split(text, "\n") {
			if headerByHand.MatchString(line) {
				t.Errorf("%s:%d writes the header of a request by hand: add the request to the table of internal/nodecall", path, i+1)
			}
		}
	}
}
