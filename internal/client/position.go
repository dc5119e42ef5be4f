package client

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
)

// Position is a position in a partition, as users write it.
type Position struct {
	kind positionKind
	n    int64 // an offset, a number of offsets before the end, or milliseconds since 1970
}

type positionKind uint8

const (
	atStart positionKind = iota
	beforeEnd
	atOffset
	atTime
)

// PositionHelp describes a position in the help of all commands that take one.
const PositionHelp = `start (earliest), end (latest), an offset, -N (N offsets before the end), or @TIME. TIME is
` + cli.MomentHelp

// ParsePosition parses start, end, N, -N and @TIME.
func ParsePosition(text string, now time.Time) (Position, error) {
	switch text {
	case "start", "beginning", "earliest":
		return Position{atStart, 0}, nil
	case "end", "latest":
		return Position{beforeEnd, 0}, nil
	}
	if at, ok := strings.CutPrefix(text, "@"); ok {
		t, err := cli.ParseMoment(at, now)
		// Brokers read negative times as special values, such as latest.
		return Position{atTime, max(t.UnixMilli(), 0)}, err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err != nil || text[0] == '+':
		if _, err := cli.ParseMoment(text, now); err == nil && strings.Trim(text, "0123456789.") != "" {
			return Position{}, fmt.Errorf("a time needs an @, as in @%s", text)
		}
		return Position{}, errors.New("expected start, end, a number, -N or @TIME")
	case text[0] == '-':
		return Position{beforeEnd, -max(n, -math.MaxInt64)}, nil
	}
	return Position{atOffset, n}, nil
}

// Announce prints the time of the position, if the command changes data. It warns about a time in
// the future: no record is so new, so the position is the end of every partition.
func (p Position) Announce(now time.Time, changes bool) {
	if p.kind != atTime {
		return
	}
	at := time.UnixMilli(p.n)
	shown, distance := at.UTC().Format("2006-01-02T15:04:05Z"), at.Sub(now).Abs().Round(time.Second).String()
	if _, offset := at.Zone(); offset != 0 {
		// The local time helps if the user did not expect UTC.
		shown += at.Format(" (15:04 MST)")
	}
	if days := int(at.Sub(now).Abs().Hours() / 24); days > 1 {
		distance = cli.Counted(days, "day")
	}
	switch {
	case at.After(now.Add(time.Minute)): // the clocks of two machines may differ
		cli.Tell("note: %s is in the future (in %s), so it means the end of every partition", shown, distance)
	case changes:
		cli.Tell("TIME is %s, %s ago", shown, distance)
	}
}

// Offset converts the position for the client library.
func (p Position) Offset() kgo.Offset {
	switch p.kind {
	case beforeEnd:
		return kgo.NewOffset().AtEnd().Relative(-p.n)
	case atOffset:
		return kgo.NewOffset().At(p.n)
	case atTime:
		return kgo.NewOffset().AfterMilli(p.n)
	}
	return kgo.NewOffset().AtStart()
}
