package groupcmd

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/client/groupinfo"
)

func TestTheErrorAboutManyGroupsIsShort(t *testing.T) {
	message := incomplete(slices.Repeat([]groupinfo.Description{{Err: io.EOF, Error: "EOF"}}, 1000), io.ErrUnexpectedEOF).Error()
	if strings.Count(message, "\n") != 21 || !strings.Contains(message, "and 980 more groups") || !strings.Contains(message, "did not respond") {
		t.Errorf("%.2000s", message)
	}
}
