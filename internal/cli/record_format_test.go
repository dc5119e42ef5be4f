package cli

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestConsumeShowsAMissingTimestampAsKafkaDoes(t *testing.T) {
	for _, c := range []struct {
		flags RecordFormat
		want  string
	}{
		{RecordFormat{Format: "%d %v\n"}, "-1 old\n"},
		{RecordFormat{JSON: true}, `{"topic":"t","partition":0,"offset":7,"tstype":"create","ts":-1,"key":null,"payload":"old"}` + "\n"},
	} {
		var out bytes.Buffer
		write, err := c.flags.Writer(&out)
		if err != nil {
			t.Fatal(err)
		}
		if err := write(&kgo.Record{Topic: "t", Offset: 7, Value: []byte("old")}); err != nil {
			t.Fatal(err)
		}
		if out.String() != c.want {
			t.Errorf("%+v prints %q, not %q", c.flags, out.String(), c.want)
		}
	}
}
