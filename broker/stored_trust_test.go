package broker

import (
	"os"
	"testing"

	"github.com/millrace/millrace/internal/testing/certtest"
)

// The operator has replaced the truststore at run time, and a file is missing at the next start.
func TestAReplacedTruststoreDoesNotReturnAtAStart(t *testing.T) {
	t.Parallel()
	for _, missing := range []string{"keystore", "truststore"} {
		old := certtest.NewAuthority(t)
		fresh := certtest.NewAuthority(t)
		dir := t.TempDir()
		oldClient, freshClient := old.Client(old.Keystore("client.pem", "app")), old.Client(fresh.Keystore("client.pem", "app"))
		files := map[string]string{"keystore": old.Keystore("other.pem", "node"), "truststore": fresh.File}
		n := startWithTLS(t, old, dir, "ssl.client.auth=required")
		changes := []string{"listener.name.ssl.ssl.keystore.location=" + files["keystore"], "listener.name.ssl.ssl.truststore.location=" + files["truststore"]}
		if refusal := alterBroker(t, n, "1", changes...); refusal != "" {
			t.Fatal(refusal)
		}
		stopNode(t, n)
		if err := os.Rename(files[missing], files[missing]+".away"); err != nil {
			t.Fatal(err)
		}
		n = startWithTLS(t, old, dir, "ssl.client.auth=required")
		if _, err := ping(n, oldClient); err == nil {
			t.Errorf("without the %s a client of the replaced authority is served", missing)
		}
		if _, err := ping(n, freshClient); (err == nil) != (missing == "keystore") {
			t.Errorf("without the %s a client of the new authority gets %v", missing, err)
		}
		if err := os.Rename(files[missing]+".away", files[missing]); err != nil {
			t.Fatal(err)
		}
		if refusal := alterBroker(t, n, "1", changes...); refusal != "" {
			t.Fatal(refusal)
		}
		if _, err := ping(n, freshClient); err != nil {
			t.Errorf("the %s is back: %v", missing, err)
		}
	}
}
