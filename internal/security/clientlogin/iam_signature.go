package clientlogin

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	franz "github.com/twmb/franz-go/pkg/sasl"
	msk "github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/security/sasl"
)

// userAgent appears in CloudTrail, and IAM policies can test it.
const userAgent = "millrace"

// regionOf returns the region of a broker: the label before Amazon's domain, or else the
// region of the environment.
func regionOf(host string) (string, error) {
	for _, domain := range []string{".amazonaws.com", ".amazonaws.com.cn", ".c2s.ic.gov", ".sc2s.sgov.gov"} {
		if rest, ok := strings.CutSuffix(host, domain); ok && strings.Contains(rest, ".") {
			return rest[strings.LastIndexByte(rest, '.')+1:], nil
		}
	}
	if region := cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")); region != "" {
		return region, nil
	}
	return "", &ProviderError{fmt.Sprintf("the name of the broker %s has no region of AWS", text.Printable(host)), "set AWS_REGION in the environment"}
}

// client returns one login with AWS_MSK_IAM. Its signature is valid only for this broker.
func (m *iam) client(ctx context.Context, address string) (sasl.Client, error) {
	host := hostOf(address)
	if _, err := regionOf(host); err != nil {
		return nil, err
	}
	keys, err := m.credentials(ctx)
	if err != nil {
		return nil, err
	}
	auth := msk.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, UserAgent: userAgent}
	c := &iamClient{}
	c.session, c.first, err = auth.AsManagedStreamingIAMMechanism().Authenticate(ctx, net.JoinHostPort(host, "0")) // the port is not signed
	return c, err
}

// iamClient lets connections without the client library use its mechanism.
type iamClient struct {
	session franz.Session
	first   []byte // nil when it has been returned
	done    bool
}

func (c *iamClient) Mechanism() string { return sasl.AWSMSKIAM }
func (c *iamClient) Done() bool        { return c.done }

func (c *iamClient) Step(message []byte) (response []byte, err error) {
	if c.first != nil {
		response, c.first = c.first, nil
		return response, nil
	}
	c.done, response, err = c.session.Challenge(message)
	return response, err
}

// token returns the token with which MSK takes IAM through OAUTHBEARER: a presigned URL in base64.
// Nothing is sent to that URL.
func (m *iam) token(ctx context.Context, host string) (sasl.Secret, error) {
	const hashOfEmptyBody = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
	region, err := regionOf(host)
	if err != nil {
		return "", err
	}
	keys, err := m.credentials(ctx)
	if err != nil {
		return "", err
	}
	target := "https://kafka." + region + ".amazonaws.com/?Action=kafka-cluster%3AConnect&X-Amz-Expires=900"
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return "", &ProviderError{fmt.Sprintf("%q is not a region of AWS", region), "set AWS_REGION to a name such as eu-central-1"}
	}
	url, _, err := v4.NewSigner().PresignHTTP(ctx, keys, request, hashOfEmptyBody, "kafka-cluster", region, time.Now())
	return sasl.Secret(base64.RawURLEncoding.EncodeToString([]byte(url + "&User-Agent=" + userAgent))), err
}
