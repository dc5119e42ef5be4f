package client

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAClosedConnectionIsNotBlamedOnlyOnSecurity(t *testing.T) {
	e := Classify(fmt.Errorf("create: %w", new(kgo.ErrFirstReadEOF)))
	if e.Code != "failed" || !strings.Contains(e.Message, "may have taken effect") || !strings.Contains(e.Message, "stalled") {
		t.Errorf("the error is %+v", e)
	}
}
