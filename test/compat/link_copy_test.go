//go:build compat

package compat

import (
	"testing"

	"github.com/millrace/millrace/internal/testing/linktest"
)

func TestLinkCopiesKafkaThroughKills(t *testing.T) {
	linktest.CopyThroughKills(t, millrace, startKafkaSource(t))
}
