package status

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/reporter"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/storage/iosched"
)

func TestSlowBeginsWithASaturatedDisk(t *testing.T) {
	work := iosched.Stats{iosched.Commit: {Requests: 100, Bytes: 2e6}, iosched.Read: {Requests: 400, Bytes: 100e6}}
	report := observe.Report{Saturated: []observe.SaturatedDisk{reporter.NewSaturatedDisk(2, "/data", &work)}}
	const want = "now       the disk of /data on broker 2 is saturated; read 400 IOPS, 100.0 MB/s; commit 100 IOPS, 2.0 MB/s\n"
	if got := new(slowFilter).document(&report).text(time.Hour); !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want it to begin with %q", got, want)
	}
}

func TestSlowNamesTheOccupantAsText(t *testing.T) {
	address := netip.MustParseAddrPort("192.0.2.1:7")
	for want, o := range map[string]recorder.Occupant{
		`on Metadata|occupied by client "a\x1b[2J" at 192.0.2.1:7, "User:b\n"|queue`: {
			Connections: 1, ClientID: "a\x1b[2J", Principal: "User:b\n", Address: address},
		"on Metadata for 3 connections|occupied most by client without an id at 192.0.2.1:7|queue": {
			Connections: 3, Principal: "User:ANONYMOUS", Address: address},
		"on Metadata for this connection|queue": {Connections: 1, Own: true, Address: address},
		"on Metadata|queue":                     {Connections: 1}, // the user may not see the client
	} {
		o.API, o.Took = "Metadata", time.Second
		report := observe.Report{Slow: []recorder.Slow{{API: "Fetch", Cause: recorder.EventLoop, Phases: recorder.Phases{time.Second}, Occupant: o}}}
		lines := strings.Split(new(slowFilter).document(&report).text(time.Hour), "\n          ")
		if got := strings.Join(slices.Delete(lines, 1, 2), "|"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}
