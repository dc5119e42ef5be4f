package acl

import (
	"strings"

	"github.com/millrace/millrace/meta"
)

// Words for the command line. `millrace acl` reads them.
var resourceFlags = map[meta.ACLResource]string{
	meta.ACLTopic: "--topic", meta.ACLGroup: "--group", meta.ACLCluster: "--cluster", meta.ACLTransactionalID: "--transactional-id",
	meta.ACLDelegationToken: "--delegation-token", meta.ACLUser: "--user-principal",
}

// Remedy returns the command that allows a denied operation. rule is the ACL that has denied it, or
// nil.
func Remedy(who *Caller, op meta.ACLOperation, on meta.ACLResource, name string, rule *meta.ACL) string {
	verb := "add"
	principal := who.Principal
	effect := "--allow"
	command := []string{"millrace", "acl"}
	if rule != nil && rule.Permission == meta.Deny {
		verb = "remove"
		principal = rule.Principal
		effect = "--deny"
		op, name = rule.Operation, rule.Name
	}
	command = append(command, verb, effect, quote(principal), "--operation", strings.ToLower(strings.ReplaceAll(op.String(), "_", "-")), resourceFlags[on])
	if on != meta.ACLCluster {
		command = append(command, quote(name))
	}
	if verb == "remove" {
		if rule.Pattern == meta.PrefixedPattern {
			command = append(command, "--prefixed")
		}
		if rule.Host != "*" {
			command = append(command, "--host", quote(rule.Host))
		}
	}
	return strings.Join(command, " ")
}

// quote returns the text as one word of a shell. A client chooses its name, and the command may be
// copied from the log.
func quote(s string) string {
	plain := func(r rune) bool {
		return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || strings.ContainsRune("._-:/@,+=", r)
	}
	if s != "" && strings.IndexFunc(s, func(r rune) bool { return !plain(r) }) < 0 {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
