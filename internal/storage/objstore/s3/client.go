package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/storage/objstore"
)

// Options say where a store is, and how to reach it.
type Options struct {
	Bucket   string
	Prefix   string // without a slash at either end
	Endpoint string // "": that of the AWS variables and files, or else Amazon S3
	Region   string // "": that of the AWS variables and files, or else us-east-1 for an endpoint
	// Instance allows credentials from the metadata address of the machine or of the container.
	Instance bool
	MD5      bool // a PUT has an MD5 in place of a CRC-32C
}

const (
	idleConnections = 32
	// maxDocumentBytes limits a response that the SDK reads into memory. A page of a list has about 1 MB.
	maxDocumentBytes = 16 << 20
)

// Open reads the AWS variables and files. It sends no request.
func Open(ctx context.Context, o Options) (*Store, error) {
	load := []func(*config.LoadOptions) error{
		config.WithRegion(o.Region),
		config.WithHTTPClient(awshttp.NewBuildableClient()),
		config.WithLogger(logging.Nop{}),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // the mode auto asks the metadata address
	}
	if !o.Instance {
		load = append(load, config.WithEC2IMDSClientEnableState(imds.ClientDisabled),
			config.WithEC2RoleCredentialOptions(func(o *ec2rolecreds.Options) { o.Client = noMetadata{} }),
			config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient, o.Retryer = noMetadata{}, aws.NopRetryer{} }))
	}
	cfg, err := config.LoadDefaultConfig(ctx, load...)
	if err != nil {
		return nil, &objstore.Error{Problem: "the AWS settings cannot be read: " + text.Printable(err.Error()),
			Remedy: cmp.Or(encodingRemedy(), "correct the variables AWS_*, such as AWS_PROFILE and AWS_CA_BUNDLE, or the files in ~/.aws")}
	}
	transport := awshttp.NewBuildableClient().GetTransport()
	if c, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok { // it has the certificates of AWS_CA_BUNDLE
		transport = c.GetTransport()
	}
	transport.MaxIdleConnsPerHost, transport.DisableCompression = idleConnections, true
	// With HTTP/2 all requests would share one connection, and a retry would meet the one that hangs.
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true)
	transport.TLSClientConfig.NextProtos = nil

	cfg.Credentials = trimmedKeys{cfg.Credentials}
	s := &Store{credentials: cfg.Credentials, options: o}
	if o.Prefix != "" {
		s.prefix = o.Prefix + "/"
	}
	s.client = sdk.NewFromConfig(cfg, func(c *sdk.Options) {
		c.Region = strings.TrimSpace(c.Region)
		if s.options.Endpoint = cmp.Or(o.Endpoint, strings.TrimSpace(aws.ToString(c.BaseEndpoint))); s.options.Endpoint != "" {
			c.BaseEndpoint, c.UsePathStyle, c.Region = new(s.options.Endpoint), true, cmp.Or(c.Region, "us-east-1")
		}
		s.options.Region = c.Region
		c.HTTPClient, c.Retryer, c.RetryMaxAttempts = httpClient{transport}, aws.NopRetryer{}, 0
		c.RequestChecksumCalculation, c.ResponseChecksumValidation = aws.RequestChecksumCalculationWhenRequired, aws.ResponseChecksumValidationWhenRequired
		c.ContinueHeaderThresholdBytes = -1 // "Expect: 100-continue" costs a round trip
		c.APIOptions = append(c.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)
	})
	if s.options.Region == "" {
		return nil, &objstore.Error{Problem: fmt.Sprintf("the region of %s is not set", s),
			Remedy: "set " + regionSetting + "; for another server than Amazon S3, set " + endpointSetting}
	}
	if err := cmp.Or(CheckEndpoint(s.options.Endpoint), CheckRegion(s.options.Region)); err != nil {
		return nil, err
	}
	return s, nil
}

// CheckEndpoint returns an error unless the text is empty or the URL of a server.
func CheckEndpoint(endpoint string) error {
	const example = "write it like https://s3.example.com or http://127.0.0.1:9000"
	u, err := url.Parse(endpoint)
	switch {
	case endpoint == "":
		return nil
	case strings.ContainsAny(endpoint, "@?#"): // the text may have a secret
		return &objstore.Error{Problem: "the endpoint of the bucket has a user name, a password or a query",
			Remedy: example + ", and put the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"}
	case err == nil && u.Scheme == "s3":
		return &objstore.Error{Problem: fmt.Sprintf("the endpoint %q is the URL of a bucket, not that of a server", endpoint),
			Remedy: example + ", or leave it out for Amazon S3"}
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return &objstore.Error{Problem: fmt.Sprintf("the endpoint %q is not the URL of a server", endpoint), Remedy: example}
	}
	if _, err := strconv.ParseUint(cmp.Or(u.Port(), "0"), 10, 16); err != nil {
		return &objstore.Error{Problem: fmt.Sprintf("the port of the endpoint %q is above 65535", endpoint), Remedy: example}
	}
	return nil
}

// CheckRegion returns an error unless the text is empty or can be the name of a region.
func CheckRegion(region string) error {
	if len(region) > 63 || strings.ContainsFunc(region, func(r rune) bool { return !alphanumeric(r) && r != '-' }) {
		return &objstore.Error{Problem: fmt.Sprintf("%q is not a region", region), Remedy: "use a name such as eu-central-1"}
	}
	return nil
}

func alphanumeric(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'
}

var (
	errNoKeys      = errors.New("no keys")
	errNoContainer = errors.New("credentials of the container are not allowed")
)

// noMetadata replaces the SDK's clients for the metadata addresses of a machine and of a container.
type noMetadata struct{}

func (noMetadata) GetMetadata(context.Context, *imds.GetMetadataInput, ...func(*imds.Options)) (*imds.GetMetadataOutput, error) {
	return nil, errNoKeys
}

func (noMetadata) Do(*http.Request) (*http.Response, error) { return nil, errNoContainer }

// httpClient follows no redirects, and limits the responses that are not objects.
type httpClient struct{ transport *http.Transport }

func (c httpClient) Do(r *http.Request) (*http.Response, error) {
	response, err := c.transport.RoundTrip(r)
	if err == nil && (response.StatusCode != http.StatusOK || r.Method != http.MethodGet || r.URL.Query().Has("list-type")) {
		response.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(response.Body, maxDocumentBytes), response.Body}
	}
	return response, err
}
