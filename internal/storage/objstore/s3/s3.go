// Package s3 is the store in a bucket of Amazon S3, or of a server with the same API. It uses only
// PutObject, GetObject, ListObjectsV2 and DeleteObject. A body has a known length and an unsigned
// payload, because several servers refuse the encoding aws-chunked.
package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// Store is a prefix in a bucket.
type Store struct {
	client      *sdk.Client
	credentials aws.CredentialsProvider
	options     Options // with the endpoint and the region that are in force
	prefix      string  // "", or ends with a slash
}

func (s *Store) String() string {
	return strings.TrimSuffix("s3://"+s.options.Bucket+"/"+s.prefix, "/")
}

// Put sends an object with its checksum.
func (s *Store) Put(ctx context.Context, name string, data []byte) error {
	return s.put(ctx, name, data, data)
}

// PutWithWrongChecksum sends an object with the checksum of other bytes. It returns ErrChecksum if
// the server notices that.
func (s *Store) PutWithWrongChecksum(ctx context.Context, name string, data []byte) error {
	return s.put(ctx, name, data, append(slices.Clone(data), 0))
}

func (s *Store) put(ctx context.Context, name string, data, summed []byte) error {
	if err := objstore.CheckName(name); err != nil {
		return err
	}
	in := &sdk.PutObjectInput{Bucket: &s.options.Bucket, Key: new(s.prefix + name), Body: bytes.NewReader(data), ContentLength: new(int64(len(data)))}
	if s.options.MD5 {
		sum := md5.Sum(summed)
		in.ContentMD5 = new(base64.StdEncoding.EncodeToString(sum[:]))
	} else {
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(summed, crc32.MakeTable(crc32.Castagnoli)))
		in.ChecksumCRC32C = new(base64.StdEncoding.EncodeToString(sum))
	}
	return s.request(ctx, "write", name, func() error {
		out, err := s.client.PutObject(ctx, in)
		if err == nil && out.ETag == nil { // a web server may accept every request
			return errNotS3
		}
		return err
	})
}

// Get appends an object to dst. The body goes there directly.
func (s *Store) Get(ctx context.Context, name string, dst []byte, limit int) ([]byte, error) {
	if err := objstore.CheckName(name); err != nil {
		return dst, err
	}
	whole := dst
	err := s.request(ctx, "read", name, func() error {
		out, err := s.client.GetObject(ctx, &sdk.GetObjectInput{Bucket: &s.options.Bucket, Key: new(s.prefix + name)})
		if err != nil {
			return err
		}
		defer out.Body.Close()
		if out.ETag == nil && strings.HasPrefix(aws.ToString(out.ContentType), "text/html") {
			return errNotS3
		}
		whole, err = appendBody(dst, out.Body, out.ContentLength, int64(limit))
		return err
	})
	if err != nil {
		return dst, err
	}
	return whole, nil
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

// List needs one request for each 1000 objects.
func (s *Store) List(ctx context.Context, prefix string, f func(objstore.Object) error) error {
	return s.eachPage(ctx, prefix, nil, func(page *sdk.ListObjectsV2Output) error {
		for _, o := range page.Contents {
			// Other tools make objects with names such as "folder/", which no method accepts.
			rest, ok := strings.CutPrefix(aws.ToString(o.Key), s.prefix+prefix)
			if !ok || objstore.CheckName(prefix+rest) != nil {
				continue
			}
			if err := f(objstore.Object{Name: prefix + rest, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// Folders implements store.FolderLister.
func (s *Store) Folders(ctx context.Context, folder string) (names []string, err error) {
	err = s.eachPage(ctx, folder, new("/"), func(page *sdk.ListObjectsV2Output) error {
		for _, p := range page.CommonPrefixes {
			name, ok := strings.CutPrefix(aws.ToString(p.Prefix), s.prefix+folder)
			if name = strings.TrimSuffix(name, "/"); ok && objstore.CheckName(name) == nil {
				names = append(names, name)
			}
		}
		return nil
	})
	return names, err
}

func (s *Store) eachPage(ctx context.Context, prefix string, delimiter *string, each func(*sdk.ListObjectsV2Output) error) error {
	if err := objstore.CheckPrefix(prefix); err != nil {
		return err
	}
	in := &sdk.ListObjectsV2Input{Bucket: &s.options.Bucket, Prefix: new(s.prefix + prefix), Delimiter: delimiter}
	for {
		var page *sdk.ListObjectsV2Output
		err := s.request(ctx, "list", prefix, func() (err error) {
			if page, err = s.client.ListObjectsV2(ctx, in); errorCode(err) == "NoSuchKey" {
				return errBucketInEndpoint
			} else if err != nil {
				return err
			}
			// A list that ends early must not look complete, and one that stands still must end.
			next := aws.ToString(page.NextContinuationToken)
			if page.IsTruncated == nil && page.Name == nil || aws.ToBool(page.IsTruncated) && (next == "" || next == aws.ToString(in.ContinuationToken)) {
				return errNotS3
			}
			return nil
		})
		if err == nil {
			err = each(page)
		}
		if err != nil || !aws.ToBool(page.IsTruncated) {
			return err
		}
		in.ContinuationToken = page.NextContinuationToken
	}
}

// Delete removes one object, because some servers cannot delete several in one request.
func (s *Store) Delete(ctx context.Context, name string) error {
	if err := objstore.CheckName(name); err != nil {
		return err
	}
	return s.request(ctx, "delete", name, func() error {
		_, err := s.client.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: &s.options.Bucket, Key: new(s.prefix + name)})
		if errorCode(err) == "NoSuchKey" {
			return nil
		}
		return err
	})
}

// request calls send, and explains its error. No error of the SDK leaves this package, because it may
// have a secret.
func (s *Store) request(ctx context.Context, verb, name string, send func() error) error {
	keys, err := s.credentials.Retrieve(ctx) // from the cache that the client uses, too
	if err != nil && ctx.Err() == nil {
		return s.explainCredentials(err)
	}
	if err == nil {
		if err = send(); err == nil {
			return nil
		}
	}
	what := fmt.Sprintf("%s %s/%s", verb, s, name)
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %s has not responded: %w", what, s.server(), ctx.Err())
	}
	return s.explain(what, err, keys)
}
