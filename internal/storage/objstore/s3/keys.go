package s3

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
)

// trimmedKeys removes the blanks and line ends around keys. A Kubernetes secret that was made with
// echo has them, and so has a file of variables from Windows.
type trimmedKeys struct{ source aws.CredentialsProvider }

func (t trimmedKeys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	keys, err := t.source.Retrieve(ctx)
	for _, key := range [...]*string{&keys.AccessKeyID, &keys.SecretAccessKey, &keys.SessionToken} {
		*key = strings.TrimSpace(*key)
	}
	return keys, err
}

// encodingRemedy returns a remedy if an AWS file begins with a byte order mark, or "". The SDK
// skips the first profile of such a file without an error.
func encodingRemedy() string {
	for _, path := range [...]string{
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename()),
		cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
	} {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe would block
			continue
		}
		content, _ := os.ReadFile(path) // the SDK has read it, too
		for _, mark := range [...]string{"\xef\xbb\xbf", "\xff\xfe", "\xfe\xff"} {
			if strings.HasPrefix(string(content), mark) {
				return fmt.Sprintf("%q begins with a byte order mark, so save it as UTF-8 without one", path)
			}
		}
	}
	return ""
}
