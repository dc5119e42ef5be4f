package logstate

import (
	"strconv"
	"strings"
)

// FolderName returns Kafka's name for the folder of a partition.
func FolderName(topic string, partition int32) string {
	return topic + "-" + strconv.Itoa(int(partition))
}

// ParseFolderName is the inverse of FolderName. ok is false for other names, such as those of
// folders that end with -delete, -stray or -future.
func ParseFolderName(name string) (topic string, partition int32, ok bool) {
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
