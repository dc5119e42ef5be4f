package peer

import (
	"bytes"
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/vfs"
)

// secureConnections returns both ends of a TLS connection after its handshake.
func secureConnections(t *testing.T) (client, server *tls.Conn) {
	t.Helper()
	authority, err := certs.NewAuthority("authority", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	text, err := authority.Issue(pkix.Name{CommonName: "node"}, []string{"127.0.0.1"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	identity, err := tls.X509KeyPair(text, text)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{identity}, InsecureSkipVerify: true, DynamicRecordSizingDisabled: true}
	one, other := connections(t)
	client, server = tls.Client(&dialedCarrier{one}, config), tls.Server(&dialedCarrier{other}, config)
	accepted := make(chan error, 1)
	go func() { accepted <- server.Handshake() }()
	if err := errors.Join(client.Handshake(), <-accepted); err != nil {
		t.Fatal(err)
	}
	return client, server
}

func secureStreams(t *testing.T) (a, b *Stream) {
	client, server := secureConnections(t)
	return newStream(t, server), newStream(t, client)
}

// countCalls returns a counter of the uses of a socket in one direction.
func countCalls(c *call) *int {
	calls, do := new(int), c.do
	c.do = func(fd uintptr) {
		*calls++
		do(fd)
	}
	return calls
}

// once returns a Next that has the given frames, and then none.
func once(frames []byte) Next {
	return func(dst []byte, _ bool) ([]byte, vfs.Slice, bool) {
		dst = append(dst, frames...)
		frames = nil
		return dst, vfs.Slice{}, false
	}
}

// sealed encrypts each part as a record of its own, and returns all those records.
func sealed(t *testing.T, s *Stream, parts ...[]byte) (records []byte) {
	t.Helper()
	for _, part := range parts {
		record, err := s.session.seal(part)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, record...)
	}
	return records
}

func sendRaw(t *testing.T, s *Stream, b []byte) {
	t.Helper()
	if err := s.socket.sendAll(b, 0); err != nil {
		t.Fatal(err)
	}
}

func expectBody(t *testing.T, s *Stream, want []byte) {
	t.Helper()
	if _, body, err := s.Read(); err != nil || !bytes.Equal(body, want) {
		t.Fatalf("got %d bytes and %v, want the %d bytes that were sent", len(body), err, len(want))
	}
}

// A batch of 16 KiB and its header need two records. The other end is crypto/tls on its own, as in
// release 0.7.0.
func TestTheRecordsOfAFrameLeaveInOneSystemCall(t *testing.T) {
	client, server := secureConnections(t)
	s := newStream(t, server)
	sends := countCalls(&s.socket.out)
	frame := dataFrame(bytes.Repeat([]byte{7}, 16<<10))
	if err := s.Write(frame, vfs.Slice{}); err != nil || *sends != 1 {
		t.Fatalf("%d system calls; %v", *sends, err)
	}
	got := make([]byte, len(frame))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, frame) {
		t.Errorf("the frame has not arrived as it was sent: %v", err)
	}
}

func TestRecordsThatArriveTogetherAreReadTogether(t *testing.T) {
	a, b := secureStreams(t)
	reads := countCalls(&b.socket.in)
	body := []byte("records")
	sendRaw(t, a, sealed(t, a, dataFrame(body), dataFrame(body)))
	expectBody(t, b, body)
	if !b.More() || *reads != 1 {
		t.Errorf("%d reads of the socket; the second frame is ready: %v", *reads, b.More())
	}
}

// The reader of a connection writes records in response to a key update. Each has a sequence
// number.
func TestARecordOfTheReaderLeavesBeforeLaterFrames(t *testing.T) {
	a, b := secureStreams(t)
	if _, err := a.session.conn.Write(dataFrame([]byte("first"))); err != nil {
		t.Fatal(err)
	}
	if err := a.Write(dataFrame([]byte("second")), vfs.Slice{}); err != nil {
		t.Fatal(err)
	}
	expectBody(t, b, []byte("first"))
	expectBody(t, b, []byte("second"))
}

func TestAStreamRefusesTLSWithoutACarrier(t *testing.T) {
	one, _ := connections(t)
	if _, err := NewStream(tls.Client(one, nil)); err == nil {
		t.Error("the stream has taken a connection whose socket it cannot replace")
	}
}

func TestAVisitEncryptsAndSendsABatch(t *testing.T) {
	a, b := secureStreams(t)
	sends := countCalls(&a.socket.out)
	body := bytes.Repeat([]byte{7}, 16<<10)
	if done := a.Visit(once(dataFrame(body))); !done || *sends != 1 {
		t.Fatalf("%d system calls; the visit has sent everything: %v", *sends, done)
	}
	expectBody(t, b, body)
}

func TestAVisitLeavesALargeFrameToTalk(t *testing.T) {
	a, b := secureStreams(t)
	large := bytes.Repeat([]byte{7}, maxVisitSeal)
	later := once(dataFrame([]byte("later")))
	if a.Visit(once(dataFrame(large))) || a.Visit(later) || len(a.session.sealed) > 0 {
		t.Fatal("a visit has encrypted the large frame, or has passed it")
	}
	sent := make(chan error, 1)
	go func() { sent <- a.sendAll(later) }()
	expectBody(t, b, large)
	expectBody(t, b, []byte("later"))
	if err := <-sent; err != nil {
		t.Error(err)
	}
}

func TestAVisitLeavesABacklogToTalk(t *testing.T) {
	a, _ := secureStreams(t)
	sends := 0
	a.socket.out.do = func(uintptr) { // a socket that never fills
		sends++
		a.socket.out.n = len(a.socket.out.bytes)
	}
	const size = 16 << 10
	left := 100
	backlog := func(dst []byte, _ bool) ([]byte, vfs.Slice, bool) {
		if left > 0 {
			left--
			dst = append(dst, make([]byte, size)...)
		}
		return dst, vfs.Slice{}, false
	}
	if done := a.Visit(backlog); done || sends != maxVisitSeal/size {
		t.Errorf("%d system calls; the visit has sent everything: %v", sends, done)
	}
}

// crypto/tls reads ahead before the stream exists, and the socket never becomes readable for those
// bytes.
func TestAGuestDoesNotStayWhileTLSHoldsARecord(t *testing.T) {
	client, server := secureConnections(t)
	a := newStream(t, server)
	sendRaw(t, a, sealed(t, a, []byte{0}, dataFrame([]byte("early"))))
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	b := newStream(t, client)
	// The solo.Guest is left out, so that a stay shows as a changed time instead of a delay.
	g := &Guest{s: b}
	if err := g.Stay(); err != nil || !g.heard.IsZero() {
		t.Errorf("the guest has tried to stay: %v", err)
	}
	expectBody(t, b, []byte("early"))
}

// serveOnce does what the solo thread does when the socket is readable.
func serveOnce(t *testing.T, s *Stream) (frames int, stay bool) {
	t.Helper()
	if err := s.socket.input.Wait(time.Minute); err != nil {
		t.Fatal(err)
	}
	g := &Guest{s: s, largest: largestHosted, receive: func(*Header, []byte) error {
		frames++
		return nil
	}}
	stay = g.serve()
	return frames, stay
}

func TestAGuestContinuesARecordThatIsCutAtAnyByte(t *testing.T) {
	a, b := secureStreams(t)
	frame := dataFrame([]byte("records"))
	for cut, length := 1, 2; cut < length; cut++ {
		record := sealed(t, a, frame)
		length = len(record)
		for want, part := range [][]byte{record[:cut], record[cut:]} {
			sendRaw(t, a, part)
			if frames, stay := serveOnce(t, b); frames != want || !stay {
				t.Fatalf("cut at %d: %d frames after part %d; the guest stays: %v", cut, frames, want, stay)
			}
		}
	}
}

func TestACorruptRecordBehindAGoodOneEndsTheStay(t *testing.T) {
	a, b := secureStreams(t)
	records := sealed(t, a, dataFrame([]byte("good")), dataFrame([]byte("corrupt")))
	records[len(records)-1] ^= 1
	sendRaw(t, a, records)
	if frames, stay := serveOnce(t, b); frames != 1 || stay {
		t.Errorf("%d frames; the guest stays: %v", frames, stay)
	}
	var failed *net.OpError
	if _, _, err := b.Read(); !errors.As(err, &failed) || failed.Op != "local error" {
		t.Errorf("got %v, want the error of crypto/tls", err)
	}
}
