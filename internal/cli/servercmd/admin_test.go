//go:build linux && !386 && !arm

package servercmd

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/config"
)

// If the default port is in use, the broker runs without metrics. So several brokers can run on one
// machine.
func TestTakenDefaultPortDoesNotStopTheBroker(t *testing.T) {
	cfg, err := config.Load("", nil)
	if err != nil {
		t.Fatal(err)
	}
	// if another process uses the port, the test works as well
	if l, err := net.Listen("tcp", cfg.Admin().Address()); err == nil {
		defer l.Close()
	}
	a, err := listenAdmin(cfg, false, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer a.close()
	a.stopping()
	if a.note != "" {
		t.Errorf("who has the port was looked for before the broker serves: %q", a.note)
	}
	a.findPortUser(slog.New(slog.DiscardHandler))
	if a.address() != "" || !strings.HasPrefix(a.note, "metrics are off: port 9644 of the admin listener is in use by ") {
		t.Errorf("address %q, note %q", a.address(), a.note)
	}
}

// A broker may serve clients on the default port of the admin listener, as it could before that
// listener existed.
func TestClientsMayHaveTheDefaultPort(t *testing.T) {
	cfg, err := config.Load("", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := cfg.SetPort(cfg.Admin().Port); err != nil {
		t.Fatal(err)
	}
	a, err := listenAdmin(cfg, false, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer a.close()
	if a.address() != "" || !strings.HasPrefix(a.note, "metrics are off: listener PLAINTEXT has port 9644") {
		t.Errorf("address %q, note %q", a.address(), a.note)
	}
	cfg, err = config.Load("", []string{"listeners=PLAINTEXT://127.0.0.1:9092", "millrace.admin.listener=127.0.0.1:9092"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := listenAdmin(cfg, false, "", slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "the admin listener and PLAINTEXT://127.0.0.1:9092 have the same address") {
		t.Errorf("%v", err)
	}
}

func TestAddressesForThisMachine(t *testing.T) {
	for listener, want := range map[string]string{"[::]:9092": "127.0.0.1:9092", "0.0.0.0:1": "127.0.0.1:1", "10.0.0.1:9092": "10.0.0.1:9092"} {
		if got := reachable(listener); got != want {
			t.Errorf("%s: got %s, want %s", listener, got, want)
		}
	}
}

func TestSecureContainerAsksForALoginAtTheAdminListener(t *testing.T) {
	for _, test := range []struct {
		f    serverFlags
		want bool
	}{
		{serverFlags{secure: true, container: true}, true},
		{serverFlags{secure: true, container: true, options: []string{"millrace.admin.listener=:9644"}}, false},
		{serverFlags{container: true}, false},
		{serverFlags{secure: true}, false}, // it listens on loopback
	} {
		test.f.dataDir = t.TempDir()
		cfg, secured, err := loadSecureConfig(t.Context(), test.f, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		if got := adminOptions(cfg, secured != "", nil).Login; got != test.want {
			t.Errorf("%+v: %v", test.f, got)
		}
	}
}
