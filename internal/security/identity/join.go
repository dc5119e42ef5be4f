package identity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
)

// Join gets the certificate of this node with a token, unless it has one. text is the value
// of --join.
func Join(ctx context.Context, text, dir string, dirs, hosts []string) error {
	_, err := os.Stat(filepath.Join(dir, NodeFile))
	joined := err == nil
	token, err := readToken(text, joined)
	if err != nil {
		if joined { // a repeated start needs no token
			return nil
		}
		return refuse(WrongInput, "join_token", "--join: "+err.Error(),
			"millrace cluster join-token on the first node prints a token, and the command for this node")
	}
	for _, name := range []string{TrustedFile, AuthorityFile} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		own, err := certs.FingerprintOf(text)
		if err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, name), err)
		}
		if own != token.Authority {
			return refuse(WrongInput, "join_other_cluster", "--join: "+dir+" belongs to another secure cluster than the join token",
				"use an empty directory with --data-dir, or start without --join")
		}
		if joined || name == AuthorityFile {
			return nil // Create does the rest
		}
	}
	// A token is used up by the response. So everything that can fail here comes before the
	// request.
	var created []string
	for _, one := range dirs {
		if _, err := os.Stat(one); errors.Is(err, fs.ErrNotExist) {
			created = append(created, one)
		}
		if err := createPrivate(one); err != nil {
			return err
		}
	}
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return &DirectoryError{&fs.PathError{Op: "write", Path: dir, Err: err}}
	}
	one, err := join.Ask(ctx, token, ownHosts(hosts))
	if err != nil {
		for _, one := range created {
			_ = os.Remove(one) // an empty directory does no harm
		}
	}
	var refused *join.RefusedError
	switch {
	case errors.As(err, &refused):
		return refuse(Denied, "join_refused", "the cluster does not admit this node: "+refused.Reason, "")
	case err != nil:
		return refuse(Failed, "join", "cannot join the cluster: "+err.Error(),
			"the first node must run, and this machine must reach the port of its controller listener; compare the clocks, too")
	}
	if len(one.Users) > 0 {
		if err := certs.WriteSecret(filepath.Join(dir, UsersFile), one.Users, 0o600); err != nil {
			return err
		}
	}
	if err := certs.WriteSecret(filepath.Join(dir, TrustedFile), one.Trusted, 0o644); err != nil {
		return err
	}
	return certs.WriteSecret(filepath.Join(dir, NodeFile), one.Node, 0o600)
}

// maxToken is the size of the largest file with a token in bytes.
const maxToken = 64 << 10

// readToken returns the token in the value of --join, or in the file that it names. No error
// contains a part of a token. The standard input is not read if skipInput is set.
func readToken(text string, skipInput bool) (*join.Token, error) {
	in := os.Stdin
	if text != "-" {
		token, wrong := join.Parse(text)
		if wrong == nil {
			return token, nil
		}
		file, err := os.Open(text)
		switch {
		case err == nil:
		case strings.ContainsAny(text, "/."): // no token has such characters
			return nil, err
		case strings.Contains(text, join.Prefix):
			return nil, wrong
		default:
			return nil, errors.New("the value is neither a complete join token nor the name of a file")
		}
		defer file.Close()
		in = file
	} else if skipInput {
		return nil, errors.New("the standard input is not read")
	}
	b, err := io.ReadAll(io.LimitReader(in, maxToken))
	if err != nil {
		return nil, err
	}
	return join.Parse(textfile.Decode(string(b)))
}
