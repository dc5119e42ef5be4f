package sleep

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Alarm is a timer that is set and cancelled far more often than it expires. A timer of the runtime
// wakes a thread when it is set, and again at its time although it was stopped. At 500 records a
// second that cost a sixth more CPU time. This one is a timerfd, which wakes nothing unless it expires.
//
// The zero value is ready, and has neither a descriptor nor a goroutine before its first use.
type Alarm struct {
	mu     sync.Mutex
	fd     int
	file   *os.File // owns fd; nil before the first use
	job    func()
	ended  chan struct{} // closed when the goroutine has ended
	closed bool
}

// Set has job called after a delay, in place of the earlier request. A delay of 0 only cancels that
// one. A cancelled job may still run. Set does not block.
func (a *Alarm) Set(delay time.Duration, job func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || (a.file == nil && delay == 0) {
		return
	}
	a.job = job
	if a.file == nil && !a.open() { // the process has no free descriptor
		time.AfterFunc(delay, a.ring)
		return
	}
	_ = unix.TimerfdSettime(a.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(delay))}, nil) // the arguments are valid
}

func (a *Alarm) open() bool {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return false
	}
	a.fd, a.file = fd, os.NewFile(uintptr(fd), "timerfd")
	a.ended = make(chan struct{})
	go a.run()
	return true
}

func (a *Alarm) run() {
	defer close(a.ended)
	var expirations [8]byte
	for {
		if _, err := a.file.Read(expirations[:]); err != nil {
			return // Close was called
		}
		a.ring()
	}
}

func (a *Alarm) ring() {
	a.mu.Lock()
	job := a.job
	a.mu.Unlock()
	if job != nil {
		job()
	}
}

// Close ends the alarm for good, and waits for its goroutine.
func (a *Alarm) Close() {
	a.mu.Lock()
	isOpen := a.file != nil && !a.closed
	a.closed, a.job = true, nil
	a.mu.Unlock()
	if isOpen {
		_ = a.file.Close() // a timerfd has no data to lose
		<-a.ended
	}
}
