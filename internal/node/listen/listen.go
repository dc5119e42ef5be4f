// Package listen keeps the listeners for clients in line with the settings listeners,
// advertised.listeners and listener.security.protocol.map, which clients can change at run time.
//
// A change has three steps:
//
//  1. The broker checks the request (check.go). It reads the keys and binds the ports on trial.
//  2. The controller stores the settings in the metadata log.
//  3. The broker opens and closes listeners, and puts their addresses into its registration.
//
// Step 3 is repeated at each start (start.go), and may fail there or after a race for a port. The
// node then keeps other listeners, reports the reason in Failure, and tries again periodically.
//
// A node without such settings starts no goroutine here.
package listen

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/netio"
)

const (
	// retryEvery is the time between two attempts to apply settings that have failed.
	retryEvery = 5 * time.Second
	// longestWait is how long the response to a change waits for its effect.
	longestWait = 5 * time.Second
)

// Options has the parts of a node that its listeners use.
type Options struct {
	Config *config.Config
	Log    *slog.Logger
	Logins *login.Listeners
	// Register puts the listeners in force into the registration of the broker.
	Register func(done func(error))
	// CheckServices returns an error if a service of the node cannot work with the listeners of c.
	CheckServices func(c *config.Config, logins *login.Listeners) error
}

// Service owns the listeners of a server for clients. A node calls Prepare, Open and Start in this
// order. Afterwards any goroutine may call the other methods.
type Service struct {
	o        Options
	server   *netio.Server
	prepared chan struct{} // closed when Prepare has returned
	stop     chan struct{}
	worker   sync.WaitGroup

	// switching is held while listeners are checked or replaced. It comes before mu.
	switching sync.Mutex
	bound     []config.Listener // the listeners that have a socket; guarded by switching

	mu struct {
		sync.Mutex
		started, stopped bool
		running, again   bool     // the worker runs; the settings have changed since it has read them
		waiters          []func() // called when the worker ends
		failure          string
		failedAt         time.Time
	}
}

// New starts nothing.
func New(o Options) *Service {
	return &Service{o: o, prepared: make(chan struct{}), stop: make(chan struct{})}
}

// Changed applies the settings of run time in the background. It does not block.
func (s *Service) Changed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.started || s.mu.stopped || (!s.concerned() && !s.mu.running && s.mu.failure == "") {
		return
	}
	s.mu.again = true
	if !s.mu.running {
		s.mu.running = true
		s.worker.Go(s.run)
	}
}

// concerned reports whether the node has listeners of run time, or has had any since its start.
func (s *Service) concerned() bool {
	return config.HasStoredListeners(s.o.Config) || config.ChangedListeners(s.o.Config) != nil
}

// Tick repeats a change that has failed. It is called about each second.
func (s *Service) Tick(now time.Time) {
	s.mu.Lock()
	due := s.mu.failure != "" && !s.mu.running && now.Sub(s.mu.failedAt) >= retryEvery
	s.mu.Unlock()
	if due {
		s.Changed()
	}
}

// AfterChange calls f when the change in progress is complete, or after longestWait. Without such a
// change it calls f at once.
func (s *Service) AfterChange(f func()) {
	s.mu.Lock()
	if !s.mu.running {
		s.mu.Unlock()
		f()
		return
	}
	defer s.mu.Unlock()
	timer := time.AfterFunc(longestWait, f)
	s.mu.waiters = append(s.mu.waiters, func() {
		if timer.Stop() {
			f()
		}
	})
}

// Failure returns the reason why the settings of run time are not in force, or "".
func (s *Service) Failure() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.failure
}

// Stop waits for the change in progress. Later changes are left to the next start.
func (s *Service) Stop() {
	s.mu.Lock()
	if !s.mu.stopped {
		s.mu.stopped = true
		close(s.stop)
	}
	s.mu.Unlock()
	s.worker.Wait()
}

// run is the worker. It ends when the settings have not changed during a pass.
func (s *Service) run() {
	s.mu.Lock()
	for s.mu.again && !s.mu.stopped {
		s.mu.again = false
		s.mu.Unlock()
		s.report(errors.Join(s.applyWanted(), s.register()))
		s.mu.Lock()
	}
	waiters := s.mu.waiters
	s.mu.running, s.mu.waiters = false, nil
	s.mu.Unlock()
	for _, f := range waiters {
		f()
	}
}

// applyWanted puts the listeners in force that the settings ask for. After an error the old ones
// stay.
func (s *Service) applyWanted() error {
	wanted, err := config.WantedListeners(s.o.Config)
	if err != nil {
		return err
	}
	return s.switchTo(wanted)
}

// switchTo opens and closes listeners, so that a set is in force. After an error nothing has
// changed.
func (s *Service) switchTo(set *config.ListenerSet) error {
	s.switching.Lock()
	defer s.switching.Unlock()
	c := s.o.Config
	inForce := config.ChangedListeners(c)
	if inForce == nil {
		inForce = config.FileListeners(c)
	}
	if set.Equal(inForce) && slices.Equal(s.bound, set.Listeners) {
		return nil
	}
	// The check comes first, because a replacement that fails may close a port for a moment.
	remove, add := s.difference(set.Listeners)
	if err := s.server.CheckListeners(remove, add); err != nil {
		return err
	}
	defer s.o.Logins.ForgetUnusedProviders()
	logins, err := s.o.Logins.Prepare(config.WithListeners(c, set))
	if err != nil {
		return err
	}
	err = s.server.ReplaceListeners(remove, add, func() {
		s.o.Logins.Adopt(logins) // first, because readers of the settings ask for the security by name
		config.UseListeners(c, set)
	})
	if err != nil {
		return err
	}
	s.bound = set.Listeners
	s.logChange(set)
	return nil
}

// difference returns the changes that lead from the bound listeners to others. The caller holds
// switching.
func (s *Service) difference(to []config.Listener) (remove []string, add []netio.Listener) {
	for _, l := range s.bound {
		if !slices.Contains(to, l) {
			remove = append(remove, l.Name)
		}
	}
	for _, l := range to {
		if !slices.Contains(s.bound, l) {
			add = append(add, netio.Listener{Name: l.Name, Host: l.Host, Port: l.Port})
		}
	}
	return remove, add
}

func (s *Service) logChange(set *config.ListenerSet) {
	var open, advertised []string
	for _, l := range set.Listeners {
		open = append(open, l.Name+"://"+s.server.Addr(l.Name).String())
	}
	for _, l := range set.Advertised {
		advertised = append(advertised, l.String())
		if own := s.o.Logins.TLS(l.Name); own != nil && l.Host != "" && !validFor(own, l.Host) {
			s.o.Log.Warn("the certificate of a listener is not valid for its advertised host, so clients may refuse it", "listener", l.Name, "host", l.Host)
		}
	}
	source := "settings of run time"
	if set.Equal(config.FileListeners(s.o.Config)) {
		source = "configuration file"
	}
	s.o.Log.Info("the listeners have changed", "listeners", strings.Join(open, ","), "advertised", strings.Join(advertised, ","), "source", source)
	for _, note := range set.Warnings {
		s.o.Log.Warn("configuration", "note", note)
	}
}

// register waits until the registration of the broker has the listeners in force.
func (s *Service) register() error {
	result := make(chan error, 1)
	s.o.Register(func(err error) { result <- err })
	select {
	case err := <-result:
		if err != nil {
			return fmt.Errorf("the controller has not stored the new addresses: %w", err)
		}
	case <-s.stop:
	}
	return nil
}

// report records the result of an attempt. It logs a failure once, and not at each repetition.
func (s *Service) report(err error) {
	failure := ""
	if err != nil {
		failure = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	s.mu.Lock()
	repeated := failure == s.mu.failure
	s.mu.failure, s.mu.failedAt = failure, time.Now()
	s.mu.Unlock()
	switch {
	case repeated, errors.Is(err, netio.ErrShutdown):
	case err != nil:
		s.o.Log.Error("the listeners that were set at run time are not in force; the node keeps others and tries again", "err", failure,
			"remedy", config.ListenersRemedy(s.o.Config.Int("node.id")))
	default:
		s.o.Log.Info("the listeners agree with their settings again")
	}
}
