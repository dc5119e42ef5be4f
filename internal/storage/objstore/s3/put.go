package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// Put succeeds only with a proof that the server has the right bytes, because the caller may then
// delete its own. The cheapest proof is a checksum in the request. But some servers ignore it, and
// some even repeat it in their response. So the first small object is also sent with a wrong
// checksum, which a server that checks must refuse. That request has the right name and bytes, so it
// does no harm if it is accepted. Without such a checksum the proof is the ETag, or a download.

type checksum int

const (
	sumCRC32C checksum = iota // needs an eighth of the CPU time of MD5
	sumMD5
	checksumKinds
)

// These are the values of Store.support.
const (
	untested int32 = iota
	checked
	ignored
	refused // the server refuses each request with this checksum
)

// maxTestBytes is the size up to which an object is used to test the checksums of the server.
const maxTestBytes = 64 << 10

// Put sends an object, and proves that it has arrived unchanged.
func (s *Store) Put(ctx context.Context, name string, data []byte) error {
	if err := objstore.CheckName(name); err != nil {
		return err
	}
	if len(data) <= maxTestBytes {
		s.testChecksums(ctx, name, data)
	}
	kind, isChecked := s.bestChecksum()
	etag, err := s.send(ctx, name, data, kind, data)
	if errors.Is(err, errNoChecksum) && kind == sumCRC32C && len(s.checksums()) > 1 {
		kind, isChecked = sumMD5, false
		if etag, err = s.send(ctx, name, data, kind, data); err == nil {
			s.support[sumCRC32C].Store(refused)
		}
	}
	if err != nil || isChecked {
		return err
	}
	// A server that ignores an MD5 may still use it as the ETag.
	if kind != sumMD5 {
		if sum := md5.Sum(data); strings.EqualFold(strings.Trim(etag, `W/"`), hex.EncodeToString(sum[:])) {
			return nil
		}
	}
	return s.compare(ctx, name, data)
}

// ChecksUploads reports whether the server has refused a wrong checksum during an earlier Put.
func (s *Store) ChecksUploads() bool {
	_, isChecked := s.bestChecksum()
	return isChecked
}

// checksums returns the kinds that the options allow, the cheapest first.
func (s *Store) checksums() []checksum {
	switch {
	case s.options.MD5:
		return []checksum{sumMD5}
	case s.options.CRC32C:
		return []checksum{sumCRC32C}
	}
	return []checksum{sumCRC32C, sumMD5}
}

func (s *Store) bestChecksum() (kind checksum, isChecked bool) {
	kinds := s.checksums()
	for _, kind := range kinds {
		if s.support[kind].Load() == checked {
			return kind, true
		}
	}
	if s.support[kinds[0]].Load() == refused {
		return kinds[len(kinds)-1], false
	}
	return kinds[0], false
}

// testChecksums looks for a checksum that the server checks. After a failure the next Put goes on.
func (s *Store) testChecksums(ctx context.Context, name string, data []byte) {
	for _, kind := range s.checksums() {
		if s.support[kind].Load() == untested {
			switch _, err := s.send(ctx, name, data, kind, append(slices.Clone(data), 1)); {
			case err == nil && len(data) == 0: // a server may check only objects with bytes
			case err == nil:
				s.support[kind].Store(ignored)
			case errors.Is(err, ErrChecksum):
				s.support[kind].Store(checked)
			case errors.Is(err, errNoChecksum):
				s.support[kind].Store(refused)
			default:
				return
			}
		}
		if s.support[kind].Load() == checked {
			return
		}
	}
}

// send writes an object with the checksum of the bytes summed.
func (s *Store) send(ctx context.Context, name string, data []byte, kind checksum, summed []byte) (etag string, err error) {
	in := &sdk.PutObjectInput{Bucket: &s.options.Bucket, Key: new(s.prefix + name), ContentLength: new(int64(len(data)))}
	if kind == sumMD5 {
		sum := md5.Sum(summed)
		in.ContentMD5 = new(base64.StdEncoding.EncodeToString(sum[:]))
	} else {
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(summed, crc32.MakeTable(crc32.Castagnoli)))
		in.ChecksumCRC32C = new(base64.StdEncoding.EncodeToString(sum))
	}
	method, key, hasKey := strings.Cut(s.options.Encryption, "=")
	in.ServerSideEncryption = types.ServerSideEncryption(method)
	if hasKey {
		in.SSEKMSKeyId = &key
	}
	err = s.request(ctx, writing, name, func(address func(*sdk.Options)) error {
		in.Body = bytes.NewReader(data)
		out, err := s.client.PutObject(ctx, in, address)
		if err != nil {
			return err
		}
		if out.ETag == nil { // a web server may accept every request
			return errNotS3
		}
		etag = aws.ToString(out.ETag)
		return nil
	})
	return etag, err
}

// compare downloads an object, and returns ErrChecksum unless it has these bytes.
func (s *Store) compare(ctx context.Context, name string, data []byte) error {
	rest := matcher{data}
	err := s.read(ctx, name, func(body io.Reader, _ *int64) error {
		_, err := io.Copy(&rest, body)
		return err
	})
	if errors.Is(err, objstore.ErrNotFound) || (err == nil && len(rest.expected) > 0) {
		return fmt.Errorf("%s %s/%s: %w", writing, s, name, ErrChecksum)
	}
	return err
}

// matcher is a writer that accepts only the expected bytes.
type matcher struct{ expected []byte }

func (m *matcher) Write(p []byte) (int, error) {
	if !bytes.HasPrefix(m.expected, p) {
		return 0, ErrChecksum
	}
	m.expected = m.expected[len(p):]
	return len(p), nil
}

// WithEncryption returns a store for the same objects that has another Options.Encryption.
func (s *Store) WithEncryption(encryption string) *Store {
	other := &Store{client: s.client, credentials: s.credentials, options: s.options, prefix: s.prefix}
	other.options.Encryption = encryption
	other.virtual.Store(s.virtual.Load())
	return other
}
