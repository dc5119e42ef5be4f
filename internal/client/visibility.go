package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
)

// A gap is an error that names something which a command could not see. A verdict that depends on
// it must not be positive.

// Gap returns the gap for something that could not be read because of an error.
func Gap(what string, cause error) error {
	e := Classify(cause)
	return e.WithMessage("%s could not be read (%s)", what, e.Message)
}

// Denial returns a gap that further permissions would close.
func Denial(message string) error { return &Error{Kind: Hidden, Code: "incomplete", Message: message} }

// ErrClusterHidden is the gap of a user who may not describe the cluster.
var ErrClusterHidden = Denial("this user may not describe the cluster, so the disks, the metadata quorum and some topics may be hidden")

// HiddenTopics returns a gap unless the list of all topics is complete for this user. A broker
// silently leaves out the topics that the user may not describe.
//
// The list is complete if the ACLs cannot hide any name. It is also complete if the user may
// describe each topic in the log directories, whose list is not filtered.
func (cl *Cluster) HiddenTopics(ctx context.Context) error {
	names, err := cl.NamesForACLs(ctx, kmsg.ACLResourceTypeTopic)
	switch {
	case errors.Is(err, kerr.SecurityDisabled), IsUnsupported(err):
		return nil
	case IsDenial(err):
		return ErrClusterHidden
	}
	seesAnyName := false
	if err == nil {
		var denied int
		denied, err = cl.countDenied(ctx, names)
		seesAnyName = err == nil && denied == 0
	}
	if seesAnyName && len(names) > 1 {
		return nil // without ACLs, an authorizer of Kafka may still have rules of its own
	}
	stored, unread := cl.storedTopics(ctx)
	denied, failed := cl.countDenied(ctx, stored)
	switch {
	case denied > 0:
		return Denial(fmt.Sprintf("this user may not describe %s of the cluster", text.Counted(denied, "topic")))
	case seesAnyName, unread == nil && failed == nil:
		return nil
	case err != nil || failed != nil:
		return Gap("the permissions of this user", cmp.Or(err, failed))
	}
	return Denial("this user may not describe every topic, and " + Classify(unread).Message)
}

// NamesForACLs returns names that stand for all resources of a type. Each resource gets the same
// decisions as one of them, because the same ACLs apply.
func (cl *Cluster) NamesForACLs(ctx context.Context, kind kmsg.ACLResourceType) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType, request.ResourcePatternType = kind, kmsg.ACLResourcePatternTypeAny
	request.Operation, request.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	raw, err := cl.AskAnyBroker(ctx, request)
	if err != nil {
		return nil, err
	}
	response := raw.(*kmsg.DescribeACLsResponse)
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, err
	}
	return representatives(response.Resources), nil
}

// AskAnyBroker tries one broker after the other, so that a silent one does not use up the time-out.
func (cl *Cluster) AskAnyBroker(ctx context.Context, request kmsg.Request) (response kmsg.Response, err error) {
	var brokers []kmsg.Requestor
	if cl.source != nil {
		brokers = append(brokers, cl.source)
	}
	for _, broker := range slices.Concat(cl.Raw.SeedBrokers(), cl.Raw.DiscoveredBrokers()) {
		brokers = append(brokers, broker)
	}
	for _, broker := range brokers {
		one, cancel := context.WithTimeout(ctx, cl.Timeout/2)
		response, err = broker.Request(one, request)
		cancel()
		if err == nil || IsUnsupported(err) {
			break
		}
	}
	return response, err
}

// representatives returns the names in the ACLs. For each prefix, and for the empty one, it adds a
// longer name that no further ACL covers.
func representatives(acls []kmsg.DescribeACLsResponseResource) []string {
	const characters = "_-.0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" // characters of topics
	var named []string
	prefixes := []string{""}
	for _, r := range acls {
		named = append(named, r.ResourceName)
		if r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
			prefixes = append(prefixes, r.ResourceName)
		}
	}
	slices.Sort(named)
	all := slices.Clone(named)
	for _, prefix := range prefixes {
		for _, c := range characters {
			longer := prefix + string(c)
			all = append(all, longer+"any")
			if at, _ := slices.BinarySearch(named, longer); at == len(named) || !strings.HasPrefix(named[at], longer) {
				break
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// countDenied returns the number of the names that the user may not describe as a topic. A broker
// checks the permission also for a topic that does not exist.
func (cl *Cluster) countDenied(ctx context.Context, names []string) (denied int, err error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	names = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return meta.CheckName(name) != "" })
	for batch := range slices.Chunk(names, 1000) {
		request := kmsg.NewPtrMetadataRequest()
		for _, name := range batch {
			request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		// A request through the client would put these names into its cache of topics.
		response, err := cl.AskAnyBroker(ctx, request)
		if err != nil {
			return denied, err
		}
		for _, t := range response.(*kmsg.MetadataResponse).Topics {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				denied++
			}
		}
	}
	return denied, nil
}

// storedTopics returns the topics in the log directories of the brokers. unread is the gap if a
// broker or a directory may have further ones.
func (cl *Cluster) storedTopics(ctx context.Context) (names []string, unread error) {
	_, brokers, withFenced, err := cl.describeBrokers(ctx)
	if err != nil {
		return nil, Gap("the list of brokers", err)
	}
	if !withFenced {
		unread = errors.New("the brokers do not list those that are down")
	}
	var running []int32
	for _, b := range brokers {
		if b.Fenced {
			unread = fmt.Errorf("broker %d is down and cannot list its topics", b.ID)
		} else {
			running = append(running, b.ID)
		}
	}
	found := map[string]bool{}
	for _, response := range cl.AskForLogDirs(ctx, running) {
		unread = cmp.Or(unread, response.Gap())
		for _, d := range response.Dirs {
			if d.ErrorCode != 0 {
				unread = fmt.Errorf("%s of broker %d has failed and cannot list its topics", d.Dir, response.Broker)
			}
			for _, t := range d.Topics {
				found[t.Topic] = true
			}
		}
	}
	delete(found, meta.MetadataTopic)
	return slices.Collect(maps.Keys(found)), unread
}

// UnseenTopics is HiddenTopics for a selection. It returns an error for a selected topic that does
// not exist, or that the user may not describe.
func (cl *Cluster) UnseenTopics(ctx context.Context, chosen Selection) error {
	if chosen == nil {
		return cl.HiddenTopics(ctx)
	}
	for _, name := range chosen.Names() {
		if _, err := cl.FindTopic(ctx, name); err != nil {
			return Gap("the topic "+text.Printable(name), err)
		}
	}
	return nil
}
