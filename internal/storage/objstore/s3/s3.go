// Package s3 is the store in a bucket of Amazon S3, or of a server with the same API. It uses only
// PutObject, GetObject, ListObjectsV2 and DeleteObject. A body has a known length and an unsigned
// payload, because several servers refuse the encoding aws-chunked.
package s3

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// Store is a prefix in a bucket.
type Store struct {
	client      *sdk.Client
	credentials aws.CredentialsProvider
	options     Options // options with the endpoint and the region that are in force
	prefix      string  // "", or ends with a slash

	virtual atomic.Bool                 // the bucket is in the host name, not in the path
	support [checksumKinds]atomic.Int32 // what the server does with each checksum
}

func (s *Store) String() string {
	return strings.TrimSuffix("s3://"+s.options.Bucket+"/"+s.prefix, "/")
}

// Endpoint returns the endpoint that is in force, or "" for Amazon S3.
func (s *Store) Endpoint() string { return s.options.Endpoint }

// Get appends an object to dst. The body goes there directly.
func (s *Store) Get(ctx context.Context, name string, dst []byte, limit int) ([]byte, error) {
	if err := objstore.CheckName(name); err != nil {
		return dst, err
	}
	whole := dst
	err := s.read(ctx, name, func(body io.Reader, length *int64) (err error) {
		whole, err = appendBody(dst, body, length, int64(limit))
		return err
	})
	if err != nil {
		return dst, err
	}
	return whole, nil
}

// read passes the body of an object to consume.
func (s *Store) read(ctx context.Context, name string, consume func(body io.Reader, length *int64) error) error {
	return s.request(ctx, "read", name, func(address func(*sdk.Options)) error {
		out, err := s.client.GetObject(ctx, &sdk.GetObjectInput{Bucket: &s.options.Bucket, Key: new(s.prefix + name)}, address)
		if err != nil {
			return err
		}
		defer out.Body.Close()
		if out.ETag == nil && strings.HasPrefix(aws.ToString(out.ContentType), "text/html") {
			return errNotS3
		}
		return consume(out.Body, out.ContentLength)
	})
}

// appendBody reads a body. A proxy may send it without a length.
func appendBody(dst []byte, body io.Reader, length *int64, limit int64) ([]byte, error) {
	if length == nil || *length < 0 {
		all := bytes.NewBuffer(dst)
		n, err := all.ReadFrom(io.LimitReader(body, max(limit, limit+1)))
		if n > limit {
			err = fmt.Errorf("it has more than %d bytes: %w", limit, objstore.ErrTooLarge)
		}
		return all.Bytes(), err
	}
	if *length > limit {
		return dst, fmt.Errorf("it has %d bytes, and the limit is %d: %w", *length, limit, objstore.ErrTooLarge)
	}
	whole := slices.Grow(dst, int(*length))[:len(dst)+int(*length)]
	_, err := io.ReadFull(body, whole[len(dst):])
	return whole, err
}

// Delete removes one object, because some servers cannot delete several in one request.
func (s *Store) Delete(ctx context.Context, name string) error {
	if err := objstore.CheckName(name); err != nil {
		return err
	}
	return s.request(ctx, "delete", name, func(address func(*sdk.Options)) error {
		_, err := s.client.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: &s.options.Bucket, Key: new(s.prefix + name)}, address)
		if errorCode(err) == "NoSuchKey" {
			return nil
		}
		return err
	})
}

// writing is the verb of a PUT in messages.
const writing = "write"

func inPath(o *sdk.Options) { o.UsePathStyle = true }
func inHost(o *sdk.Options) { o.UsePathStyle = false }

// request calls send, and explains its error. No error of the SDK leaves this package, because it may
// have a secret. send passes address to the SDK, which says where the name of the bucket goes.
func (s *Store) request(ctx context.Context, verb, name string, send func(address func(*sdk.Options)) error) error {
	keys, err := s.credentials.Retrieve(ctx) // from the cache that the client uses, too
	switch {
	case err != nil && ctx.Err() == nil:
		return s.explainCredentials(err)
	case err != nil:
	case s.virtual.Load():
		err = send(inHost)
	default:
		err = send(inPath)
		if refusesPathStyle(err) && s.options.Addressing == "" && checkVirtual(s.options) == nil {
			s.virtual.Store(true)
			err = send(inHost)
		}
	}
	if err == nil {
		return nil
	}
	what := fmt.Sprintf("%s %s/%s", verb, s, name)
	if ctx.Err() != nil {
		return &objstore.SilenceError{Subject: what + ": " + s.server(), Err: ctx.Err()}
	}
	return s.explain(verb, what, err, keys)
}
