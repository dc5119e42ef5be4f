package meta

import (
	"fmt"
	"strings"
)

// DeletionProtectionSetting is the topic setting with which DeleteTopics refuses a topic.
const DeletionProtectionSetting = "millrace.deletion.protection"

// protectionLevel is the level from which every controller obeys DeletionProtectionSetting.
const protectionLevel int16 = 13

// DeletionProtected returns the message for a client that wants to delete a protected topic.
func DeletionProtected(topic string) string {
	return fmt.Sprintf("The topic is protected by %[1]s=true. To delete it, first remove that setting: millrace topic alter %[2]s -d %[1]s",
		DeletionProtectionSetting, topic)
}

// deletionRefusal returns the reason why clients cannot delete the topic, or "".
func (t *Topic) deletionRefusal() string {
	switch {
	case strings.EqualFold(strings.TrimSpace(t.Config[DeletionProtectionSetting]), "true"):
		return DeletionProtected(t.Name)
	case t.isInTransit():
		return inTransit
	}
	return ""
}
