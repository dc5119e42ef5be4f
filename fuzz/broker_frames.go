package fuzz

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/config"
)

// target is the broker that all inputs of the process share. Its state carries over from one input
// to the next.
var target sharedBroker

type sharedBroker struct {
	sync.Once
	addr string
	// login is the address of a listener with SASL.
	login string
	node  *broker.Node
	dir   string
	err   error
}

func loginAddr(t T) string {
	targetAddr(t)
	return target.login
}

func targetAddr(t T) string {
	target.Do(func() {
		if target.dir, target.err = os.MkdirTemp("", "millrace-fuzz-"); target.err != nil {
			return
		}
		var c *config.Config
		if c, target.err = config.Load("", []string{
			"listeners=PLAINTEXT://127.0.0.1:0,LOGIN://127.0.0.1:0", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
			"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "connection.failed.authentication.delay.ms=0",
			`listener.name.login.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="` +
				string(password()) + `";`,
		}); target.err != nil {
			return
		}
		if target.node, target.err = broker.Start(broker.Options{Config: c, DataDir: target.dir}); target.err == nil {
			target.addr = target.node.Addrs()["PLAINTEXT"].String()
			target.login = target.node.Addrs()["LOGIN"].String()
		}
	})
	if target.err != nil {
		t.Fatal(target.err)
	}
	return target.addr
}

// Stop stops the broker that BrokerFrame has started, if any. No target may run beside it. A later
// one starts a new broker.
func Stop() error {
	if target.node == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), hangLimit)
	defer cancel()
	err := errors.Join(target.node.Shutdown(ctx), os.RemoveAll(target.dir))
	target = sharedBroker{}
	return err
}

// probe is an ApiVersions request with the correlation id 77.
var probe = []byte{0, 0, 0, 14, 0, 18, 0, 0, 0, 0, 0, 77, 0, 4, 'f', 'u', 'z', 'z'}

// BrokerFrame sends two frames on one connection. The broker must respond or close the connection,
// and go on serving other connections.
func BrokerFrame(t T, a, b []byte) {
	addr := targetAddr(t)
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(hangLimit))
	var p []byte
	for _, frame := range [][]byte{a, b} {
		p = binary.BigEndian.AppendUint32(p, uint32(len(frame)))
		p = append(p, frame...)
	}
	if _, err := conn.Write(p); err == nil {
		conn.(*net.TCPConn).CloseWrite()
		// The input may be a long poll, so do not wait for its response.
		conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		io.Copy(io.Discard, conn)
	}
	other, err := net.Dial("tcp", addr)
	must(t, err)
	defer other.Close()
	other.SetDeadline(time.Now().Add(hangLimit))
	if _, err := other.Write(probe); err != nil {
		t.Fatal(err)
	}
	var head [8]byte
	if _, err := io.ReadFull(other, head[:]); err != nil {
		t.Fatal(errors.Join(errors.New("another connection got no response"), err))
	}
	if got := binary.BigEndian.Uint32(head[4:]); got != 77 {
		t.Fatalf("another connection got the response to request %d", got)
	}
}
