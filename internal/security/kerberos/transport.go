package kerberos

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	kdcTimeout     = 3 * time.Second // time limit for one request to one KDC
	maxKDCResponse = 1 << 20         // bytes
)

// ErrNoKDC is in the error of a login for which no KDC has responded.
var ErrNoKDC = errors.New("no KDC")

// transport sends requests to the KDCs of a realm. It uses TCP, which each KDC must offer (RFC 4120,
// section 7.2.2). One goroutine uses it at a time.
type transport struct {
	conf *krb5Conf
	// failed has the last time at which each address did not respond. The others are asked first.
	failed map[string]time.Time
	// lastAsked gets the destination of each request. Other goroutines read it.
	lastAsked *atomic.Pointer[kdcAddress]
}

type kdcAddress struct{ realm, address string }

// send returns the response of the first KDC that responds.
func (t *transport) send(ctx context.Context, realm string, request []byte) ([]byte, error) {
	addresses, err := t.find(ctx, realm)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(addresses, func(a, b string) int { return t.failed[a].Compare(t.failed[b]) })
	var causes []string
	for _, address := range addresses {
		t.lastAsked.Store(&kdcAddress{realm, address})
		response, err := roundTrip(ctx, address, request)
		if err == nil {
			return response, nil
		}
		t.failed[address], causes = time.Now(), append(causes, err.Error())
		if ctx.Err() != nil {
			break
		}
	}
	return nil, fmt.Errorf("%w of the realm %q responds over TCP: %s", ErrNoKDC, realm, listed(causes))
}

// find returns the addresses of the KDCs from krb5.conf, or else from DNS.
func (t *transport) find(ctx context.Context, realm string) ([]string, error) {
	addresses := t.conf.kdcsOf(realm)
	if addresses == nil && t.conf.findsKDCsInDNS() {
		_, records, _ := net.DefaultResolver.LookupSRV(ctx, "kerberos", "tcp", realm+".") // the error below covers a failure
		for _, r := range records {
			addresses = append(addresses, net.JoinHostPort(r.Target, strconv.Itoa(int(r.Port))))
		}
	}
	switch {
	case addresses != nil:
		return addresses, nil
	case t.conf.values["realms "+realm] != nil: // MIT's library also reads "{ kdc = HOST }" as a text
		return nil, fmt.Errorf("no KDC is known for the realm %q, because its entry in %s is one line; give kdc = HOST and } their own lines",
			realm, t.conf.files[0])
	case t.conf.files == nil:
		return nil, fmt.Errorf("no KDC is known for the realm %q, and there is no krb5.conf; set KRB5_CONFIG to its path", realm)
	}
	return nil, fmt.Errorf("no KDC is known for the realm %q; add kdc = HOST to it in the section [realms] of %s", realm, t.conf.files[0])
}

func roundTrip(ctx context.Context, address string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, kdcTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })() // fails only after Close
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(request))), request...)); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, fmt.Errorf("%s sent no response: %w", address, err)
	}
	if size > maxKDCResponse {
		return nil, fmt.Errorf("%s announced a response of %d bytes, so it is not a KDC", address, size)
	}
	response := make([]byte, size)
	if _, err := io.ReadFull(conn, response); err != nil {
		return nil, fmt.Errorf("%s sent an incomplete response: %w", address, err)
	}
	return response, nil
}
