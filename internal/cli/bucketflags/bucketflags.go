// Package bucketflags has the flags with which a command reaches a bucket, and the exit codes for
// the errors of a store.
package bucketflags

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
)

// Flags are the options of a bucket apart from its URL.
type Flags struct{ options bucket.Options }

// Add adds the flags to a command.
func Add(c *cobra.Command) *Flags {
	f := &Flags{}
	for _, flag := range []struct {
		value      *string
		name, help string
	}{
		{&f.options.Endpoint, "bucket-endpoint", "`URL` of an S3 server other than Amazon's (default: AWS_ENDPOINT_URL)"},
		{&f.options.Region, "bucket-region", "`REGION` of the bucket (default: AWS_REGION)"},
		{&f.options.Credentials, "bucket-credentials", "`SOURCE` of the keys: default, or instance to also ask the metadata address of the machine"},
		{&f.options.Checksum, "bucket-checksum", "`CHECKSUM` of each upload: crc32c or md5 (default: the one that the server checks)"},
		{&f.options.Addressing, "bucket-addressing", "`FORM` of the requests: path, or virtual for the bucket in the host name (default: as the server asks)"},
		{&f.options.Encryption, "bucket-encryption", "`METHOD` of server-side encryption for uploads: AES256, aws:kms or aws:kms=KEY"},
	} {
		c.Flags().StringVar(flag.value, flag.name, "", flag.help)
		cli.CompleteNoFiles(c, flag.name)
	}
	return f
}

// Given reports whether one of the flags has a value.
func (f *Flags) Given() bool { return f.options != bucket.Options{} }

// Open returns the store at a URL. It sends no request. Its errors have the exit code for wrong
// usage.
func (f *Flags) Open(ctx context.Context, url string) (objstore.Store, error) {
	return f.OpenWith(ctx, bucket.Options{URL: url})
}

// OpenWith is Open for the settings of a server. The flags have precedence.
func (f *Flags) OpenWith(ctx context.Context, o bucket.Options) (objstore.Store, error) {
	o.Endpoint, o.Region = cmp.Or(f.options.Endpoint, o.Endpoint), cmp.Or(f.options.Region, o.Region)
	o.Credentials, o.Checksum = cmp.Or(f.options.Credentials, o.Credentials), cmp.Or(f.options.Checksum, o.Checksum)
	o.Addressing, o.Encryption = cmp.Or(f.options.Addressing, o.Addressing), cmp.Or(f.options.Encryption, o.Encryption)
	s, err := bucket.Open(ctx, o)
	if e, ok := errors.AsType[*objstore.Error](err); ok {
		return nil, cli.NewFailure(cli.ExitUsage, "bucket", e.Problem, e.Remedy)
	}
	return s, err
}

// Explain gives an error of a store its exit code and its hint. It returns other errors unchanged.
func Explain(err error) error {
	e, ok := errors.AsType[*objstore.Error](err)
	if !ok {
		return err
	}
	exit := cli.ExitFailed
	if e.Denied {
		exit = cli.ExitDenied
	}
	return cli.NewFailure(exit, "bucket", strings.TrimSuffix(err.Error(), "; "+e.Remedy), e.Remedy)
}
