package console

import (
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestTheConsoleFollowsChangedListeners(t *testing.T) {
	t.Parallel()
	p := start(t)
	p.expect(http.StatusOK, "", "topics", nil)
	named := p.with(func(r *http.Request) { r.Host = "kafka.example:9644" })
	named.expect(http.StatusMisdirectedRequest, "", "session", nil)

	var changes []kadm.AlterConfig
	for name, value := range map[string]string{
		"listeners":                                 "PLAINTEXT://127.0.0.1:0,NEW://127.0.0.1:0",
		"advertised.listeners":                      "PLAINTEXT://kafka.example:9092",
		"listener.security.protocol.map":            "PLAINTEXT:PLAINTEXT,NEW:SASL_PLAINTEXT",
		"listener.name.new.sasl.enabled.mechanisms": "PLAIN",
		"listener.name.new.plain.sasl.jaas.config":  `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`,
	} {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	results, err := kadm.NewClient(p.client()).AlterBrokerConfigs(t.Context(), changes, 1)
	check(t, err)
	check(t, results[0].Err)

	named.expect(http.StatusOK, `"needs_login":true`, "session", nil)
	p.expect(http.StatusUnauthorized, "log in first", "topics", nil)
	p.cookies = p.do("login", map[string]string{"User": "alice", "Password": "secret"}).Result().Cookies()
	p.expect(http.StatusOK, "", "topics", nil)
}
