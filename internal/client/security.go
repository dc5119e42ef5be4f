package client

import (
	"context"
	"errors"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/security/clientlogin"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Security says how to connect. The zero value connects without TLS and without a login.
type Security = clientlogin.Security

// chooseMechanism is called after a client has failed. It returns true if the broker does not offer
// SCRAM-SHA-512, the first choice, and the client should try again with another mechanism. It
// chooses PLAIN, which sends the password itself, only with TLS or on this machine.
func chooseMechanism(ctx context.Context, s *Security, brokers []string, err error) bool {
	if !s.Login || s.Mechanism != "" || !errors.Is(err, kerr.UnsupportedSaslMechanism) {
		return false
	}
	s.Mechanism = sasl.ScramSHA512
	for _, address := range brokers {
		o, err := s.Probe(ctx, clientlogin.WithPort(address))
		if err != nil {
			continue
		}
		for _, m := range []string{sasl.ScramSHA256, sasl.Plain} {
			if slices.Contains(o.Mechanisms, m) && (m != sasl.Plain || s.TLS != nil || IsLoopback(address)) {
				s.Mechanism = m
				return true
			}
		}
		return false
	}
	return false
}

// IsLoopback reports whether the host of an address is a loopback host.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}
