package login

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/meta"
)

const (
	firstUsersFile = "millrace.first.users.file"
	firstUsersWait = 5 * time.Second
)

// CreateFirstUsers creates the users in the file of the setting and in the variables of a
// container, if the cluster has never had a user. So no command is needed before the first start.
// The file is not read later, and may be deleted. create proposes the users to the controller.
//
// It waits for the users, because clients do not repeat a refused login. A cluster below level 2
// gets them only when all its nodes run, so a node does not wait there.
func CreateFirstUsers(c *config.Config, im *meta.Image, log *slog.Logger, create func(users []meta.ScramUpsertion, done func(error))) error {
	path, named := c.String(firstUsersFile), config.FirstUsersOf(c)
	if path == "" && named == nil {
		return nil
	}
	if im.ScramSecret() != nil {
		if path != "" {
			log.Info("the setting has no effect, because the cluster has users", "setting", firstUsersFile)
		}
		warnOfStoredPasswords(im, log, named)
		warnOfSecurePassword(im, log, path)
		return nil
	}
	users, err := readFirstUsers(path, log)
	if err != nil {
		return fmt.Errorf("%s: %w", firstUsersFile, err)
	}
	for _, u := range named {
		if !slices.ContainsFunc(users, func(other sasl.NewUser) bool { return other.Name == u.Name }) {
			users = append(users, sasl.WithBothMechanisms(u.Name, u.Password)...)
		}
	}
	first := make([]meta.ScramUpsertion, len(users))
	for i, u := range users {
		first[i] = meta.ScramUpsertion{
			User: u.Name, Mechanism: int8(u.Mechanism), Iterations: int32(u.Iterations), Salt: u.Salt, SaltedPassword: []byte(u.Salted),
		}
	}
	if path != "" {
		log = log.With("file", path)
	}
	decided := make(chan struct{})
	create(first, func(err error) {
		defer close(decided)
		if err != nil {
			log.Error("the first users could not be created", "err", err)
			return
		}
		log.Info("the cluster has its first users")
	})
	if im.Level() >= 2 {
		select {
		case <-decided:
		case <-time.After(firstUsersWait):
		}
	}
	return nil
}

// warnOfStoredPasswords names the users for whom SCRAM differs from the variables of a container.
// The operator who changes the variables expects that the old password no longer works.
func warnOfStoredPasswords(im *meta.Image, log *slog.Logger, named []config.FirstUser) {
	const remedy = "millrace user add NAME --replace, or millrace user delete NAME"
	for _, u := range named {
		if _, differs := compareScramPassword(im, u.Name, u.Password); differs {
			log.Warn("SCRAM accepts another password than that of the variables, which apply only at the first start", "user", u.Name, "remedy", remedy)
		} else if len(im.ScramCredentials(u.Name)) == 0 {
			log.Warn("SCRAM does not know a user of the variables, which apply only at the first start", "user", u.Name, "remedy", "millrace user add NAME")
		}
	}
	if named == nil || slices.ContainsFunc(named, func(u config.FirstUser) bool { return u.Name == config.BitnamiUser }) {
		return
	}
	if matches, _ := compareScramPassword(im, config.BitnamiUser, config.BitnamiPassword); matches {
		log.Warn("everybody can still log in with SCRAM and the default password of Bitnami's image", "user", config.BitnamiUser, "remedy", remedy)
	}
}

// warnOfSecurePassword warns if the cluster refuses the password that a secure server hands out to
// its clients. With --secrets, each start copies that password from the secrets into the file.
func warnOfSecurePassword(im *meta.Image, log *slog.Logger, path string) {
	if !strings.HasPrefix(filepath.Base(path), engine.SecurePrefix) {
		return
	}
	text, _ := textfile.Read(path) // it may have been deleted
	user, password, _ := strings.Cut(strings.TrimSuffix(text, "\n"), ":")
	if _, differs := compareScramPassword(im, user, sasl.Secret(password)); differs && !strings.Contains(password, "\n") {
		log.Warn("the cluster refuses the password that this node hands out to clients, because its metadata has another one", "user", user,
			"remedy", "put the cluster's password into admin-password of the secrets, or without --secrets into "+path+" and client.env; "+
				"or log in with it, and run millrace user add "+user+" --replace; if it is lost, see docs/security.md#a-lost-password")
	}
}

// compareScramPassword reports whether a credential of the user matches the password, and whether
// one differs from it.
func compareScramPassword(im *meta.Image, user string, password sasl.Secret) (matches, differs bool) {
	for _, stored := range im.ScramCredentials(user) {
		m, iterations := sasl.Scram(stored.Mechanism), int(stored.Iterations)
		same := bytes.Equal(m.Credential(m.Salted(password, stored.Salt, iterations), stored.Salt, iterations).StoredKey, stored.StoredKey)
		matches, differs = matches || same, differs || !same
	}
	return matches, differs
}

// readFirstUsers returns the users in a file, or none if the path is empty.
func readFirstUsers(path string, log *slog.Logger) ([]sasl.NewUser, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	users, err := sasl.ParseUsers(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, u := range users {
		if u.HasOuterBlanks && u.Mechanism == sasl.SHA512 { // such a line gives both mechanisms
			log.Warn("the password begins or ends with a blank, which counts as a part of it", "file", path, "user", u.Name)
		}
	}
	return users, nil
}
