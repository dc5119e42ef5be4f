package connect

import (
	"errors"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
)

// AdviseACL gives a denied operation on a topic the command that allows it as its hint. It returns
// other errors unchanged. A producer that may write to no topic is denied for the cluster, when it
// asks for its producer ID.
func (f *Flags) AdviseACL(err error, op meta.ACLOperation, topic string) error {
	var denial *cli.Failure
	if !errors.As(err, &denial) || (denial.Code != "topic_authorization_failed" && denial.Code != "cluster_authorization_failed") {
		return err
	}
	user := "NAME" // only the broker knows the name for a certificate or a token
	switch s := f.Secured; {
	case s == nil || (!s.Login && s.TLS == nil):
		user = "ANONYMOUS"
	case s.User != "":
		user = s.User
	}
	advised := *denial
	advised.Hint = "an administrator can allow it: " + cli.Printable(acl.Remedy(&acl.Caller{Principal: "User:" + user}, op, meta.ACLTopic, topic, nil))
	return &advised
}
