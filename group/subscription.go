package group

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// consumerProtocol is the protocol type of consumers. A broker can read only their metadata.
const consumerProtocol = "consumer"

// addSubscription adds the topics in a consumer's metadata to a set. It returns false if it cannot
// read them. All versions begin like version 0:
//
//	| version 2 | topics: count 4 | topic: length 2, bytes | ...
//	| user data: length 4 (-1: null), bytes |
func addSubscription(topics map[string]struct{}, metadata []byte) bool {
	r := protocolReader{rest: metadata}
	r.int16()
	for range r.count(2) {
		name := r.take(r.int16())
		if _, ok := topics[string(name)]; !ok { // the look-up allocates no string
			topics[string(name)] = struct{}{}
		}
	}
	r.userData()
	return !r.failed
}

// subscriptionText returns the metadata of a member as text: the topics of a consumer, or the
// bytes.
func subscriptionText(protocolType string, metadata []byte) string {
	topics := map[string]struct{}{}
	if protocolType != consumerProtocol || !addSubscription(topics, metadata) {
		return fmt.Sprintf("metadata=%q", metadata)
	}
	return "topics=" + strings.Join(slices.Sorted(maps.Keys(topics)), ",")
}
