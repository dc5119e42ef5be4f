package group

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/schema"
)

// consumerProtocol is the protocol type of consumers. A broker can read only their metadata.
const consumerProtocol = "consumer"

// addSubscription adds the topics in a consumer's metadata to a set. It returns false if it cannot
// read them. All versions begin like version 0:
//
//	| version 2 | topics: count 4 | topic: length 2, bytes | ...
//	| user data: length 4 (-1: null), bytes |
func addSubscription(topics map[string]struct{}, metadata []byte) bool {
	if len(metadata) < 6 {
		return false
	}
	count, b := int(int32(binary.BigEndian.Uint32(metadata[2:]))), metadata[6:]
	if count < 0 || count > len(b) {
		return false
	}
	for range count {
		size, rest, err := schema.CutInt16(b)
		if err != nil || size < 0 || int(size) > len(rest) {
			return false
		}
		if _, ok := topics[string(rest[:size])]; !ok { // the look-up allocates no string
			topics[string(rest[:size])] = struct{}{}
		}
		b = rest[size:]
	}
	if len(b) < 4 {
		return false
	}
	userData := int(int32(binary.BigEndian.Uint32(b)))
	return -1 <= userData && userData <= len(b)-4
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
