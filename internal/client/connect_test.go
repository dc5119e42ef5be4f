package client_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/kafkatest"
)

// franz-go asks for metadata at most every 5 s by default, so a command would continue that late after a restart.
func TestAClientLooksForANewLeaderSoon(t *testing.T) {
	kc, err := client.Target{Brokers: kafkatest.Start(t).Addrs(), Timeout: time.Minute, Security: new(client.Security)}.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	if age := kc.OptValue(kgo.MetadataMinAge).(time.Duration); age > 250*time.Millisecond {
		t.Errorf("the client keeps its metadata for %v", age)
	}
}
