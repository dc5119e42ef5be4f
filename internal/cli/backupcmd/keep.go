//go:build linux && !386 && !arm

package backupcmd

import (
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/base/notation"
)

// keepFlag is the value of --keep or --keep-deleted.
type keepFlag struct {
	value *time.Duration // nil without the flag
	// inMinutes means that the text has no unit above minutes. Other backup tools read 6m as
	// months.
	inMinutes bool
}

func (*keepFlag) Type() string { return "duration" }

func (k *keepFlag) String() string {
	if k.value == nil {
		return "0" // hides the default in the help
	}
	return k.value.String()
}

func (k *keepFlag) Set(text string) error {
	d, err := notation.ParseSpan(text)
	if err != nil {
		if _, notNumber := strconv.ParseFloat(text, 64); notNumber == nil {
			return fmt.Errorf("%s has no unit; write %[1]sd for days or %[1]sh for hours", text)
		}
		return err
	}
	k.value = &d
	k.inMinutes = d > 0 && !regexp.MustCompile(`(?i)[\d.]\s*[hdw]`).MatchString(text)
	return nil
}

func (k *keepFlag) isNegative() bool { return k.value != nil && *k.value < 0 }
