package servercmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
)

// securedMarker exists in the data directory of a server that runs with --secure.
const securedMarker = "millrace-secure-node.pem"

// checkContainer checks a server --container with the same environment. The check of an image has
// no login and does not know the flags of the server. So it uses the first of these ways that is
// open: a request of a client, /readyz of the admin listener, or the first response of a protected
// listener.
func checkContainer(ctx context.Context, flags *connect.Flags) (*healthDocument, error) {
	cfg, err := config.PeekContainer(os.Getenv("MILLRACE_CONFIG"), os.Environ())
	if err != nil {
		return nil, err
	}
	if flags.Secured, err = flags.Security.Read(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, flags.Timeout)
	defer cancel()
	var failed error
	if l, ok := listenerFor(cfg, flags.Secured); ok {
		health, err := askOwnListener(ctx, flags, cfg, l)
		// Flags of the server may have moved the listener or protected it.
		var unreachable *connectError
		if !errors.As(err, &unreachable) || ctx.Err() != nil || flags.Secured.Login || flags.Secured.TLS != nil {
			return health, err
		}
		failed = err
	}
	if admin := cfg.Admin(); !admin.Off {
		if health, responded, err := askAdminListener(ctx, cfg, ownAddress(admin.Listener)); responded {
			return health, err
		}
	}
	listeners := cfg.Listeners()
	if config.ControllerOnly(cfg) && cfg.ControllerListener().Name != "" {
		listeners = []config.Listener{cfg.ControllerListener()}
	}
	if len(listeners) == 0 {
		return nil, errors.New("the admin listener does not respond, and the settings have no valid listener")
	}
	address := ownAddress(listeners[0])
	o, err := flags.Secured.Probe(ctx, address)
	switch {
	case err != nil:
		return nil, cmp.Or(failed, error(connect.Unreachable([]string{address}, err)))
	case failed != nil && !o.TLS && o.Mechanisms == nil:
		return nil, failed
	}
	return &healthDocument{Controller: -1}, nil
}

// listenerFor returns the listener that a client with this security can use.
func listenerFor(cfg *config.Config, s *client.Security) (config.Listener, bool) {
	all := cfg.Listeners()
	at := slices.IndexFunc(all, func(l config.Listener) bool { return l.TLS() == (s.TLS != nil) && l.SASL() == s.Login })
	if s.TLS != nil || s.Login {
		if len(all) == 0 {
			return config.Listener{}, false
		}
		return all[max(at, 0)], true
	}
	if at < 0 {
		return config.Listener{}, false
	}
	// A request without TLS would count as a failed handshake of this address.
	dir := os.Getenv("MILLRACE_DATA_DIR")
	if dirs := cfg.DataDirs(); dir == "" && len(dirs) > 0 {
		dir = dirs[0]
	}
	_, err := os.Stat(filepath.Join(dir, securedMarker))
	return all[at], err != nil || cfg.File() != ""
}

// ownAddress returns the address of a listener for programs in its container.
func ownAddress(l config.Listener) string {
	if l.Everywhere() {
		l.Host = "127.0.0.1"
	}
	return l.Address()
}

// askOwnListener sends all requests to one listener. The advertised addresses may be those of
// published ports, which only others can reach.
func askOwnListener(ctx context.Context, flags *connect.Flags, cfg *config.Config, l config.Listener) (*healthDocument, error) {
	address, name := ownAddress(l), "localhost" // name: of the certificate
	for _, one := range append([]config.Listener{l}, cfg.AdvertisedListeners()...) {
		if one.Name == l.Name && !one.Everywhere() {
			name = one.Host
		}
	}
	flags.Brokers, flags.BrokersFlag = []string{address}, nil
	if flags.Secured.Kerberos != nil { // the principal of the broker has the advertised name
		flags.Brokers = []string{net.JoinHostPort(name, strconv.Itoa(int(l.Port)))}
	}
	return askBroker(ctx, flags, kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		if flags.Secured.TLS != nil {
			return (&tls.Dialer{Config: flags.Secured.TLS.To(name)}).DialContext(ctx, network, address)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}))
}

// askAdminListener asks /readyz. responded is false if the admin listener of this node is not
// there.
func askAdminListener(ctx context.Context, cfg *config.Config, address string) (health *healthDocument, responded bool, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/readyz?cluster", nil)
	if err != nil {
		return nil, false, err
	}
	transport := new(http.Transport) // without the proxy of the environment
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, false, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	if response.StatusCode == http.StatusServiceUnavailable {
		return nil, true, fmt.Errorf("the broker is not ready: %s", strings.TrimSpace(string(body)))
	}
	var state struct {
		healthDocument
		Node int `json:"node"`
	}
	if err != nil || response.StatusCode != http.StatusOK || json.Unmarshal(body, &state) != nil {
		return nil, false, err
	}
	if cfg.Source("node.id") != config.Default && state.Node != cfg.Int("node.id") {
		return nil, false, nil // containers in the network of their host share the port
	}
	if state.Controller < 0 {
		return nil, true, errNoController
	}
	return &state.healthDocument, true, nil
}
