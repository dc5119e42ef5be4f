package logstate

import (
	"strconv"
	"strings"
)

// DirName returns Kafka's name for a partition directory.
func DirName(topic string, partition int32) string {
	return topic + "-" + strconv.Itoa(int(partition))
}

// ParseDirName is the inverse of DirName. ok is false for other names, such as those that end with
// -delete, -stray or -future.
func ParseDirName(name string) (topic string, partition int32, ok bool) {
	i := strings.LastIndexByte(name, '-')
	if i <= 0 || i == len(name)-1 {
		return "", 0, false
	}
	p, err := strconv.ParseInt(name[i+1:], 10, 32)
	if err != nil || p < 0 || name[i+1] == '+' || (name[i+1] == '0' && len(name)-i > 2) {
		return "", 0, false
	}
	return name[:i], int32(p), true
}
