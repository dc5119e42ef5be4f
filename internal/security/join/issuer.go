package join

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
)

// Issuer gives certificates to new nodes. It reads its files at each call, so one process may create
// tokens while another responds to new nodes.
type Issuer struct {
	Authority string // file with the private key and the certificate of the CA
	// Users is the file with the first users of the cluster. The new node may be the one that creates
	// them. The file may be missing.
	Users string
	// Invitations begins the names of the files about tokens. They have no secrets.
	Invitations string
	Node        pkix.Name // subject of the nodes

	admitMu sync.Mutex
}

// Valid is how long a token admits nodes.
const Valid = time.Hour

// keepExpired is how long the file of an expired token stays, so that its late use gets the reason.
const keepExpired = 30 * 24 * time.Hour

// invitation is the content of the file about a token. The name of the file ends with the hash of
// the token's secret.
type invitation struct {
	Until    time.Time   `json:"until"`
	Nodes    []int32     `json:"nodes"` // ids; the token admits as many nodes
	Admitted []admission `json:"admitted"`
}

type admission struct {
	From netip.Addr `json:"from"`
	At   time.Time  `json:"at"`
}

// request and response are the messages of the exchange. The nodes exchange them as JSON, each
// after its size in 4 bytes, so the names of the fields must stay.
type (
	request struct {
		Secret  []byte
		Request []byte // certs.Request.DER
	}
	response struct {
		Refused string `json:",omitempty"` // the reason and the remedy, for the user
		Chain   []byte `json:",omitempty"` // PEM text
		Users   []byte `json:",omitempty"` // content of Issuer.Users
	}
)

func (i *Issuer) authority() (*certs.Authority, error) {
	text, err := os.ReadFile(i.Authority)
	if err != nil {
		return nil, err
	}
	a, err := certs.ParseAuthority(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", i.Authority, err)
	}
	return a, nil
}

// Invited returns the ids of the nodes for which there are valid tokens. It also removes what is left
// of old tokens.
func (i *Issuer) Invited(now time.Time) (nodes []int32) {
	files, _ := filepath.Glob(escape(i.Invitations) + "*") // the pattern is valid
	for _, path := range files {
		one, err := readInvitation(path)
		switch {
		case err != nil: // another process may write it
		case now.Before(one.Until):
			nodes = append(nodes, one.Nodes...)
		case now.Sub(one.Until) > keepExpired:
			_ = os.Remove(path) // the next call tries again
		}
	}
	return nodes
}

// Invite creates a token for some nodes. Their ids are only a note for Invited.
func (i *Issuer) Invite(addresses []string, nodes []int32, now time.Time) (*Token, error) {
	a, err := i.authority()
	if err != nil {
		return nil, err
	}
	t := &Token{Authority: certs.Fingerprint(a.Certificate), Addresses: addresses}
	_, _ = rand.Read(t.Secret[:]) // never fails
	return t, i.write(i.path(t.Secret[:]), &invitation{Until: now.Add(Valid), Nodes: nodes})
}

// escape returns a pattern for filepath.Glob that matches the path itself.
func escape(path string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(path)
}

func (i *Issuer) path(secret []byte) string {
	sum := sha256.Sum256(secret)
	return i.Invitations + hex.EncodeToString(sum[:])
}

func (i *Issuer) write(path string, one *invitation) error {
	text, err := json.Marshal(one)
	if err != nil {
		return err
	}
	return certs.WriteSecret(path, text, 0o600)
}

func readInvitation(path string) (*invitation, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	one := new(invitation)
	return one, json.Unmarshal(text, one)
}

// Respond handles the request of a new node. note describes it in the log. It returns an error if
// the request is not from a node of Millrace.
func (i *Issuer) Respond(message []byte, from netip.Addr, now time.Time) (body []byte, note string, err error) {
	q := new(request)
	if err := json.Unmarshal(message, q); err != nil {
		return nil, "", errors.New("the request to join the cluster cannot be decoded")
	}
	a := new(response)
	if err := i.admit(q, a, from.Unmap().WithZone(""), now); err != nil {
		a = &response{Refused: err.Error()}
	}
	body, err = json.Marshal(a)
	return body, a.Refused, err
}

// another is the remedy for a token that admits nobody.
const another = "create another one with millrace cluster join-token on the first node"

func (i *Issuer) admit(q *request, a *response, from netip.Addr, now time.Time) error {
	i.admitMu.Lock()
	defer i.admitMu.Unlock()
	path := i.path(q.Secret)
	one, err := readInvitation(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("this cluster does not know the join token; " + another)
	case err != nil:
		return fmt.Errorf("the first node cannot read its file about the join token: %w", err)
	case !now.Before(one.Until):
		return fmt.Errorf("the join token has expired at %s; %s", one.Until.UTC().Format(time.RFC3339), another)
	case len(one.Admitted) >= len(one.Nodes):
		last := one.Admitted[len(one.Admitted)-1]
		return fmt.Errorf("the join token has been used, by %s at %s; %s", last.From, last.At.UTC().Format(time.RFC3339), another)
	}
	authority, err := i.authority()
	if err != nil {
		return fmt.Errorf("the first node cannot use the key of the certificate authority: %w", err)
	}
	// The address is that at which the other nodes see the new one, perhaps behind a NAT.
	if a.Chain, err = authority.Sign(q.Request, i.Node, []string{from.String()}, now); err != nil {
		return fmt.Errorf("the request for a certificate is not valid: %w", err)
	}
	if a.Users, err = os.ReadFile(i.Users); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the first node cannot read the first users: %w", err)
	}
	one.Admitted = append(slices.Clip(one.Admitted), admission{from, now})
	if err := i.write(path, one); err != nil {
		return fmt.Errorf("the first node cannot write its file about the join token: %w", err)
	}
	return nil
}
