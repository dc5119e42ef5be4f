package notation

import "testing"

func TestSettingValue(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"retention.ms", "1h", "3600000"},
		{"retention.ms", " 7 days", "604800000"},
		{"retention.ms", "-1", "-1"},
		{"retention.ms", "9223372036854775807", "9223372036854775807"},
		{"retention.ms", "1M", ""}, // a month or a minute
		{"retention.ms", "5us", ""},
		{"retention.bytes", "1.5GiB", "1610612736"},
		{"segment.bytes", "50 mb", "50000000"},
		{"segment.bytes", "1G", ""}, // decimal or binary
		{"retention.bytes", "1e30TB", ""},
		{"message.format.version", "3.0-IVx", "3.0-IVx"},
	} {
		if got, err := SettingValue(c.name, c.text); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s=%s: %q, %v; want %q", c.name, c.text, got, err, c.want)
		}
	}
}
