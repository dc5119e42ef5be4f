package member

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// start is the state of this start of the node: the epochs of its broker, and why its waits end
// early.
type start struct {
	*local
	images *images

	epoch         atomic.Int64           // broker epoch of this start; -1: not registered
	previousEpoch int64                  // broker epoch before this start; -1: it was not registered
	lastRefusal   atomic.Pointer[string] // the controller's last reason against this node, for messages

	// aborted is closed when the start cannot succeed any more.
	aborted struct {
		once sync.Once
		done chan struct{}
		err  error
	}
}

// ErrCancelled is returned by Open and Join when Options.Cancel has ended their wait for other
// nodes.
var ErrCancelled = errors.New("the start was cancelled")

// awaitCluster waits until the cluster exists, and writes its ID into the log directories.
func (s *start) awaitCluster(over <-chan time.Time) error {
	s.o.Log.Info("waiting for a majority of the voters", "voters", s.voters())
	if err := s.wait("the creation of the cluster", func(im *meta.Image) bool { return im.ClusterID() != "" }, over); err != nil {
		return err
	}
	for _, d := range s.o.All {
		if id := s.image().ClusterID(); id != d.ClusterID() {
			if err := d.Join(id); err != nil {
				return err
			}
		}
	}
	return nil
}

// wait waits during a start until ready accepts the image. what names the event for the error
// message.
func (s *start) wait(what string, ready func(im *meta.Image) bool, over <-chan time.Time) error {
	done := make(chan struct{})
	s.images.when(ready, func() { close(done) })
	_, err := await(s, done, over)
	if err == errTimeout {
		return s.timeoutError(what)
	}
	return err
}

// timeoutError returns the error of a start that has waited too long for an event.
func (s *start) timeoutError(what string) error {
	why := fmt.Sprintf("a majority of the voters must run and reach each other (%s)", s.voters())
	if s.refetchSource != nil {
		why = "this node has lost its metadata log, so a majority of the voters must run without it; " + meta.RecoverMajority
	} else if awaited := s.quorum.Awaited(); awaited != nil {
		state := "is a copy or was damaged"
		if s.o.Metadata.JournalWasDamaged() {
			state = "had a damaged journal"
		}
		why = fmt.Sprintf("%s %s, so this node votes only after the voters %v have responded. Start them. "+
			"If they are lost for good and the directory has the last state of this node, start once with %s=true",
			s.o.Metadata.Path(), state, awaited, trustCopy)
	}
	if refusal := s.lastRefusal.Load(); refusal != nil {
		why += ". The controller has refused this node: " + *refusal
	}
	return s.withSetupError(fmt.Errorf("%s did not happen within initial.broker.registration.timeout.ms: %s", what, why))
}

// withSetupError adds the last failed TLS handshake or login to the error of a start. A node that
// refuses this one looks like a node that does not run.
func (n *local) withSetupError(err error) error {
	if last := n.lastSetupError.Load(); last != nil {
		return fmt.Errorf("%w. The last connection to another node that has failed: %v", err, last)
	}
	return err
}

// errTimeout is returned by await when its time is over.
var errTimeout = errors.New("the time for the start is over")

// await waits during a start for a result. over may be nil. Every wait of a start goes through here,
// so that a fatal error ends it at once.
func await[T any](s *start, result <-chan T, over <-chan time.Time) (value T, err error) {
	select {
	case value = <-result:
	case <-s.aborted.done:
	case <-s.o.Cancel:
		err = ErrCancelled
	case <-over:
		err = errTimeout
	}
	select {
	case <-s.aborted.done: // the result may be a consequence of the error
		err = s.aborted.err
	default:
	}
	return value, err
}

// abort ends a start that still waits, with the first such error.
func (s *start) abort(err error) {
	s.aborted.once.Do(func() {
		s.aborted.err = err
		close(s.aborted.done)
	})
}

// voters returns the voters and their addresses as text, for messages.
func (s *start) voters() string {
	var list []string
	s.image().EachNode(func(n *meta.Node) bool {
		if n.Votes {
			list = append(list, config.Voter{ID: n.ID, Host: n.Host, Port: n.Port}.String())
		}
		return true
	})
	if list == nil {
		return strings.Join(s.named, ", ")
	}
	return strings.Join(list, ", ")
}
