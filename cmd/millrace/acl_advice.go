package main

import (
	"errors"

	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
)

// adviseACL gives a denied operation on a topic the command that allows it as its hint. It returns
// other errors unchanged. A producer that may write to no topic is denied for the cluster, when it
// asks for its producer ID.
func (f *clientFlags) adviseACL(err error, op meta.ACLOperation, topic string) error {
	var denial *failure
	if !errors.As(err, &denial) || denial.code != "topic_authorization_failed" && denial.code != "cluster_authorization_failed" {
		return err
	}
	user := "NAME" // only the broker knows the name for a certificate or a token
	switch s := f.secured; {
	case s == nil || !s.login && s.tls == nil:
		user = "ANONYMOUS"
	case s.user != "":
		user = s.user
	}
	advised := *denial
	advised.hint = "an administrator can allow it: " + printable(acl.Remedy(&acl.Caller{Principal: "User:" + user}, op, meta.ACLTopic, topic, nil))
	return &advised
}
