//go:build compat

package compat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// s3Server is an S3 server of another project, on loopback. It has the bucket and the keys of
// storetest, and keeps its port and its objects when it is killed and started again.
type s3Server struct {
	t        *testing.T
	endpoint string
	argv     []string
	log      string
	prepare  func() error // repeated after a start until it succeeds
	running  *exec.Cmd
}

// s3Program returns the path of a program that setup.sh installs, or skips the test.
func s3Program(t *testing.T, pkg, name string) string {
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "millrace-compat", pkg)
	if _, err := os.Stat(filepath.Join(dir, ".complete")); err == nil {
		return filepath.Join(dir, "bin", name)
	}
	t.Skipf("skipped: %s is missing; test/compat/setup.sh s3 installs it with micromamba", pkg)
	return ""
}

// startRclone starts `rclone serve s3`, which needs a fraction of a second.
func startRclone(t *testing.T) *s3Server {
	program := s3Program(t, "rclone", "rclone")
	dir := t.TempDir()
	address := brokertest.FreeAddresses(t, "127.0.0.1")[0]
	return launchS3(t, address, func() error { return os.MkdirAll(filepath.Join(dir, storetest.Bucket), 0o700) },
		program, "serve", "s3", dir, "--config", os.DevNull, "--addr", address, "--auth-key", storetest.AccessKeyID+","+storetest.SecretAccessKey)
}

// startSeaweedFS starts SeaweedFS, which needs several seconds.
func startSeaweedFS(t *testing.T) *s3Server {
	argv := []string{s3Program(t, "seaweedfs", "weed"), "server", "-dir=" + t.TempDir(), "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", "-s3", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256", "-volume.max=64", "-volume.preStopSeconds=0"}
	at := brokertest.FreeAddresses(t, strings.Fields(strings.Repeat("127.0.0.1 ", 8))...)
	for i, flag := range []string{"s3.port", "filer.port", "master.port", "volume.port", "s3.port.grpc", "filer.port.grpc", "master.port.grpc", "volume.port.grpc"} {
		_, port, _ := net.SplitHostPort(at[i])
		argv = append(argv, "-"+flag+"="+port)
	}
	// A bucket is a folder of the filer, which its first file creates.
	return launchS3(t, at[0], func() error {
		response, err := (&http.Client{Timeout: 5 * time.Second}).Post("http://"+at[1]+"/buckets/"+storetest.Bucket+"/ready", "multipart/form-data; boundary=b",
			strings.NewReader("--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"ready\"\r\n\r\nready\r\n--b--\r\n"))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusCreated {
			return fmt.Errorf("the filer responds with %s: %s", response.Status, text)
		}
		return nil
	}, argv...)
}

// launchS3 starts a server. It sets the AWS variables of the test's process, which its children
// inherit. So the test cannot be parallel.
func launchS3(t *testing.T, address string, prepare func() error, argv ...string) *s3Server {
	storetest.SetEnv(t)
	s := &s3Server{t: t, endpoint: "http://" + address, argv: argv, log: filepath.Join(t.TempDir(), "log"), prepare: prepare}
	t.Cleanup(func() {
		s.kill()
		if t.Failed() {
			t.Logf("the S3 server has logged:\n%s", tail(testfile.Read(t, s.log), 20))
		}
	})
	s.start()
	return s
}

// start starts the server, and waits until it takes an object.
func (s *s3Server) start() {
	s.t.Helper()
	log, err := os.OpenFile(s.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(s.argv[0], s.argv[1:]...)
	cmd.Dir = filepath.Dir(s.log)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.running = cmd
	objects := s.open("")
	wait.ForNoError(s.t, "the S3 server", func() error {
		if err := s.prepare(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		// SeaweedFS fails the first object of several chunks after its start.
		return errors.Join(objects.Put(ctx, "ready", make([]byte, 9<<20)), objects.Delete(ctx, "ready"))
	})
}

// kill ends the server with SIGKILL.
func (s *s3Server) kill() {
	if s.running != nil {
		_ = s.running.Process.Kill() // it may have ended
		_ = s.running.Wait()         // it reports the signal
		s.running = nil
	}
}

func (s *s3Server) url(prefix string) string { return "s3://" + storetest.Bucket + "/" + prefix }

// open returns the store of a prefix.
func (s *s3Server) open(prefix string) objstore.Store {
	s.t.Helper()
	objects, err := bucket.Open(s.t.Context(), bucket.Options{URL: s.url(prefix), Endpoint: s.endpoint})
	if err != nil {
		s.t.Fatal(err)
	}
	return objects
}
