package peer

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"testing"

	"github.com/millrace/millrace/internal/solo"
	"github.com/millrace/millrace/internal/vfs"
)

const largestHosted = 1000

// readHosted reads a stream as the replication does. hosted tells receive which goroutine has read the frame.
func readHosted(t *testing.T, s *Stream, receive func(body []byte, hosted bool) error) error {
	thread := solo.New(solo.Options{Begin: func() {}, End: func() {}, Log: slog.New(slog.DiscardHandler), AnyLoad: true})
	t.Cleanup(thread.Close)
	return s.Host(thread, largestHosted, func(_ *Header, body []byte) error { return receive(body, true) }, func(g *Guest) error {
		for {
			if err := g.Stay(); err != nil {
				return err
			}
			_, body, err := s.Read()
			if err == nil {
				err = receive(body, false)
			}
			if err != nil {
				return err
			}
		}
	})
}

func dataFrame(body []byte) []byte {
	h := Header{Kind: Data, Handle: 1, Length: len(body), Detail: 1}
	return append(h.Append(nil), body...)
}

// The frames are cut at any byte, and some are too large for the thread.
func TestAGuestAndItsGoroutineShareAStream(t *testing.T) {
	t.Parallel()
	withAndWithoutTLS(t, func(t *testing.T, a, b *Stream) {
		const frames = 300
		bodyOf := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 100+i*37%(largestHosted+100)) }
		received := make(chan struct{}, frames)
		go func() {
			defer a.Close()
			for i := range frames {
				frame := dataFrame(bodyOf(i))
				cut := i * 7 % len(frame)
				if errors.Join(a.Write(frame[:cut], vfs.Slice{}), a.Write(frame[cut:], vfs.Slice{})) != nil {
					return
				}
				if i%3 == 0 {
					<-received
				}
			}
		}()
		next, onThread := 0, 0
		err := readHosted(t, b, func(body []byte, hosted bool) error {
			if !bytes.Equal(body, bodyOf(next)) || (hosted && len(body) > largestHosted) {
				t.Errorf("frame %d has %d bytes; on the thread: %v", next, len(body), hosted)
			}
			if hosted {
				onThread++
			}
			if next%3 == 0 {
				received <- struct{}{}
			}
			next++
			return nil
		})
		if !errors.Is(err, io.EOF) || next != frames || onThread == 0 {
			t.Errorf("%d frames, %d of them on the thread; %v", next, onThread, err)
		}
	})
}

func TestTheErrorOfAHostedFrameEndsTheStream(t *testing.T) {
	t.Parallel()
	withAndWithoutTLS(t, func(t *testing.T, a, b *Stream) {
		if err := a.Write(bytes.Repeat(dataFrame(make([]byte, 100)), 2), vfs.Slice{}); err != nil {
			t.Fatal(err)
		}
		calls := 0
		err := readHosted(t, b, func([]byte, bool) error {
			calls++
			return ErrFrame
		})
		if !errors.Is(err, ErrFrame) || calls != 1 {
			t.Errorf("%d calls; %v", calls, err)
		}
	})
}

func TestAHostedStreamNoticesSilence(t *testing.T) {
	t.Parallel()
	withAndWithoutTLS(t, func(t *testing.T, _, b *Stream) {
		if err := readHosted(t, b, func([]byte, bool) error { return nil }); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a time-out", err)
		}
	})
}
