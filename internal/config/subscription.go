package config

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/javaregexp"
	"github.com/millrace/millrace/wire"
)

// DynamicSubscription is the source of a value that was set for one subscription.
const DynamicSubscription Source = 7

// subscriptionSettings has the settings of the resource type client-metrics, sorted by name.
var subscriptionSettings = []Setting{
	{Name: "interval.ms", Type: Int, Default: "300000", Min: minInt, Max: maxInt,
		Doc: "Time between two pushes of a client, from 100 to 3600000. The shortest one of all matching subscriptions applies."},
	{Name: "match", Type: List, Doc: "Conditions that a client must meet, as NAME=EXPRESSION. Empty: all clients. The names are " +
		"client_id, client_instance_id, client_software_name, client_software_version, client_source_address and client_source_port."},
	{Name: "metrics", Type: List, Doc: "Prefixes of the names of the metrics that clients push, or * for all metrics."},
}

// The range of interval.ms.
const (
	LeastPushInterval = 100 * time.Millisecond
	MostPushInterval  = time.Hour
)

// ClientProperty is a property of a client that the setting match can test.
type ClientProperty int

// The properties, in the order of propertyNames.
const (
	ClientID ClientProperty = iota
	ClientInstanceID
	ClientSoftwareName
	ClientSoftwareVersion
	ClientSourceAddress
	ClientSourcePort
	NumClientProperties
)

var propertyNames = [NumClientProperties]string{
	"client_id", "client_instance_id", "client_software_name", "client_software_version", "client_source_address", "client_source_port",
}

// Subscription says which clients push which of their metrics (KIP-714).
type Subscription struct {
	Metrics  []string // prefixes of names, or *
	Interval time.Duration
	// Match has an expression for the whole value of each property. nil matches every client.
	Match [NumClientProperties]*regexp.Regexp
}

// subscriptionError has a message and an error code of Kafka.
type subscriptionError struct {
	code    wire.Code
	message string
}

func (e *subscriptionError) Error() string { return e.message }
func (e *subscriptionError) Unwrap() error { return e.code }

// ParseSubscription checks the settings of a subscription. An error has Kafka's wording, and wraps
// its wire.Code.
func ParseSubscription(set map[string]string) (*Subscription, error) {
	names := slices.Sorted(maps.Keys(set))
	for _, name := range names {
		if lookup(subscriptionSettings, name) == nil {
			return nil, &subscriptionError{wire.InvalidRequest, "Unknown client metrics configuration: " + name}
		}
	}
	for _, name := range names {
		if message := lookup(subscriptionSettings, name).refusal(set[name]); message != "" {
			return nil, &subscriptionError{wire.InvalidConfig, message}
		}
	}
	values := map[string]string{}
	for _, e := range DescribeSubscription(set) {
		values[e.Name] = e.Value
	}
	// As in Kafka, every comma separates two elements, also one inside an expression.
	elements := func(name string) []string {
		return strings.FieldsFunc(values[name], func(r rune) bool { return r == ',' })
	}
	s := &Subscription{Metrics: elements("metrics"), Interval: time.Duration(parseWhole(values["interval.ms"])) * time.Millisecond}
	if s.Interval < LeastPushInterval || s.Interval > MostPushInterval {
		return nil, &subscriptionError{wire.InvalidRequest,
			fmt.Sprintf("Invalid value %d for interval.ms, interval must be between 100 and 3600000 (1 hour)", s.Interval.Milliseconds())}
	}
	for _, condition := range elements("match") {
		if why, ok := s.addCondition(condition); !ok {
			return nil, &subscriptionError{wire.InvalidConfig, "Illegal client matching pattern: " + condition + why}
		}
	}
	return s, nil
}

// addCondition adds an element of match. As in Kafka, it replaces an earlier one for the same
// property. why explains a refusal that Kafka might not make.
func (s *Subscription) addCondition(condition string) (why string, ok bool) {
	parts := strings.Split(strings.TrimRight(condition, "="), "=")
	property := slices.Index(propertyNames[:], strings.TrimSpace(parts[0]))
	if len(parts) != 2 || property < 0 {
		return "", false
	}
	var err error
	s.Match[property], err = javaregexp.CompileWhole(strings.TrimSpace(parts[1]))
	if e, is := errors.AsType[*syntax.Error](err); !is && err != nil {
		why = fmt.Sprintf(" (%v)", err)
	} else if is && e.Code != syntax.ErrMissingParen && e.Code != syntax.ErrUnexpectedParen &&
		e.Code != syntax.ErrMissingBracket && e.Code != syntax.ErrMissingRepeatArgument {
		why = fmt.Sprintf(" (%s; expressions have the syntax of Java, without look-around and back references)", e.Code)
	}
	return why, err == nil
}

// DescribeSubscription returns all settings of a subscription, sorted by name. set has its own
// values, as the cluster image stores them.
func DescribeSubscription(set map[string]string) []Entry {
	entries := make([]Entry, len(subscriptionSettings))
	for i := range subscriptionSettings {
		s, e := &subscriptionSettings[i], &entries[i]
		*e = Entry{Name: s.Name, Value: s.Default, Source: Default, Type: s.Type, Doc: s.Doc}
		if text, ok := set[s.Name]; ok {
			e.Value, e.Source = s.shown(text), DynamicSubscription
			if s.Type == List {
				e.Value = withoutRepeats(e.Value)
			}
			e.Synonyms = []EntrySynonym{{Name: s.Name, Value: e.Value, Source: DynamicSubscription}}
		}
	}
	return entries
}

// withoutRepeats removes the elements of a list that have occurred before.
func withoutRepeats(list string) string {
	seen := map[string]bool{}
	return strings.Join(slices.DeleteFunc(strings.Split(list, ","), func(element string) bool {
		repeated := seen[element]
		seen[element] = true
		return repeated
	}), ",")
}

// ListSubscriptionSetting is ListSetting for the settings of subscriptions.
func ListSubscriptionSetting(name string) (def string, list, known bool) {
	if s := lookup(subscriptionSettings, name); s != nil {
		return s.Default, s.Type == List, true
	}
	return "", false, false
}
