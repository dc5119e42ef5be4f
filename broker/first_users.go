package broker

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/sasl"
	"github.com/millrace/millrace/internal/textfile"
	"github.com/millrace/millrace/meta"
)

const firstUsersFile = "millrace.first.users.file"

// createFirstUsers creates the users in the file of the setting and in the variables of a container,
// if the cluster has never had a user. So nobody has to run a command before the first start. The
// file is not read later, and may be deleted.
func (n *Node) createFirstUsers() error {
	path, named := n.config.String(firstUsersFile), config.FirstUsersOf(n.config)
	if path == "" && named == nil {
		return nil
	}
	if n.image().ScramSecret() != nil {
		if path != "" {
			n.log.Info("the setting has no effect, because the cluster has users", "setting", firstUsersFile)
		}
		if named != nil {
			n.log.Info("the variable has no effect on SCRAM, because the cluster has users; millrace user changes them", "variable", "KAFKA_CLIENT_USERS")
		}
		return nil
	}
	users, err := n.readFirstUsers(path)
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
		first[i] = meta.ScramUpsertion{User: u.Name, Mechanism: int8(u.Mechanism), Iterations: int32(u.Iterations), Salt: u.Salt, SaltedPassword: []byte(u.Salted)}
	}
	log := n.log
	if path != "" {
		log = log.With("file", path)
	}
	n.member.CreateFirstUsers(first, func(err error) {
		if err != nil {
			log.Error("the first users could not be created", "err", err)
			return
		}
		log.Info("the cluster has its first users")
	})
	return nil
}

// readFirstUsers returns the users in a file, or none if the path is empty.
func (n *Node) readFirstUsers(path string) ([]sasl.NewUser, error) {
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
			n.log.Warn("the password begins or ends with a blank, which counts as a part of it", "file", path, "user", u.Name)
		}
	}
	return users, nil
}
