package broker

import (
	"fmt"

	"github.com/millrace/millrace/internal/sasl"
	"github.com/millrace/millrace/internal/textfile"
	"github.com/millrace/millrace/meta"
)

const firstUsersFile = "millrace.first.users.file"

// createFirstUsers creates the users in the file of the setting, if the cluster has never had a user.
// So nobody has to run a command before the first start. The file is not read later, and may be
// deleted.
func (n *Node) createFirstUsers() error {
	path := n.config.String(firstUsersFile)
	if path == "" {
		return nil
	}
	if n.image().ScramSecret() != nil {
		n.log.Info("the setting has no effect, because the cluster has users", "setting", firstUsersFile)
		return nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return fmt.Errorf("%s: %w", firstUsersFile, err)
	}
	users, err := sasl.ParseUsers(text)
	if err != nil {
		return fmt.Errorf("%s: %s: %w", firstUsersFile, path, err)
	}
	first := make([]meta.ScramUpsertion, len(users))
	for i, u := range users {
		if u.HasOuterBlanks && u.Mechanism == sasl.SHA512 { // such a line gives both mechanisms
			n.log.Warn("the password begins or ends with a blank, which counts as a part of it", "file", path, "user", u.Name)
		}
		first[i] = meta.ScramUpsertion{User: u.Name, Mechanism: int8(u.Mechanism), Iterations: int32(u.Iterations), Salt: u.Salt, SaltedPassword: []byte(u.Salted)}
	}
	n.member.CreateFirstUsers(first, func(err error) {
		if err != nil {
			n.log.Error("the first users could not be created", "file", path, "err", err)
			return
		}
		n.log.Info("the cluster has its first users", "file", path)
	})
	return nil
}
