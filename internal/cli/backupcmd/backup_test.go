//go:build linux && !386 && !arm

package backupcmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/backup"
)

// States share their files, so the advice to delete a damaged one must come with a warning.
func TestVerifyWarnsThatIntactStatesNeedADamagedFile(t *testing.T) {
	s := &backup.Summary{Damaged: []string{"a file"}, History: &backup.History{States: 1}}
	err := report(s, "json", "", false)
	if failure, ok := errors.AsType[*cli.Failure](err); !ok || !strings.Contains(failure.Hint, "before you delete it") {
		t.Errorf("the failure is %#v", err)
	}
}

func TestKeepKnowsAValueInMinutesOrSeconds(t *testing.T) {
	for text, want := range map[string]bool{
		"6m": true, "120m": true, "30 seconds": true, "1m30s": true, "0": false, "0m": false, "1h30m": false, "2 days": false,
	} {
		var k keepFlag
		if err := k.Set(text); err != nil || k.inMinutes != want {
			t.Errorf("%q: %+v, %v", text, k, err)
		}
	}
	if err := new(keepFlag).Set("30"); err == nil || !strings.Contains(err.Error(), "30d") || strings.Contains(err.Error(), "30m") {
		t.Errorf("the hint for a number is %v", err)
	}
}
