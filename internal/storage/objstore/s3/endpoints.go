package s3

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// Roles, web identity, SSO and logins get their keys from services of AWS. The SDK creates those
// clients before it reads AWS_ENDPOINT_URL, so they would call Amazon also for a private store.

// endpoints has the addresses and the region that the AWS variables and files name.
type endpoints struct {
	env     config.EnvConfig
	profile config.SharedConfig
	ignored bool // AWS_IGNORE_CONFIGURED_ENDPOINT_URLS switches the endpoints off
	private bool // the store is not Amazon's
}

func (e *endpoints) read(ctx context.Context, cfg aws.Config) {
	for _, source := range cfg.ConfigSources {
		switch source := source.(type) {
		case config.EnvConfig:
			e.env = source
		case config.SharedConfig:
			e.profile = source
		}
	}
	e.ignored, _, _ = config.GetIgnoreConfiguredEndpoints(ctx, cfg.ConfigSources) // these sources return no error
}

// of returns the endpoint of a service, or "". It has the order of precedence that AWS documents.
// own is false if the setting is one for all services.
func (e *endpoints) of(ctx context.Context, service string) (endpoint string, own bool) {
	if e.ignored {
		return "", false
	}
	variable, _, _ := e.env.GetServiceBaseEndpoint(ctx, service) // these sources return no error
	section, _, _ := e.profile.GetServiceBaseEndpoint(ctx, service)
	for i, value := range [...]string{variable, e.env.BaseEndpoint, section, e.profile.BaseEndpoint} {
		if value = strings.TrimSpace(value); value != "" {
			return value, i%2 == 0
		}
	}
	return "", false
}

// isAmazon reports whether an endpoint belongs to Amazon, as that of a VPC does. The names of
// machines and load balancers that customers rent there do not count.
func isAmazon(endpoint string) bool {
	u, err := url.Parse(strings.ToLower(endpoint))
	if err != nil {
		return false
	}
	host := strings.TrimSuffix(strings.TrimSuffix(u.Hostname(), "."), ".cn")
	rented := slices.ContainsFunc(strings.Split(host, "."), func(label string) bool { return label == "elb" || label == "compute" || label == "compute-1" })
	return !rented && (strings.HasSuffix(host, ".amazonaws.com") || strings.HasSuffix(host, ".api.aws"))
}

// guard adds redirect to the requests of all clients that fetch keys.
func (e *endpoints) guard(stack *middleware.Stack) error {
	step := middleware.FinalizeMiddlewareFunc("PrivateEndpoint",
		func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
			if r, ok := in.Request.(*smithyhttp.Request); ok && e.private {
				if err := e.redirect(ctx, r.URL); err != nil {
					return middleware.FinalizeOutput{}, middleware.Metadata{}, err
				}
			}
			return next.HandleFinalize(ctx, in)
		})
	if _, signs := stack.Finalize.Get("Signing"); signs {
		return stack.Finalize.Insert(step, "Signing", middleware.Before)
	}
	return stack.Finalize.Add(step, middleware.After)
}

// redirect sends a request for keys to the endpoint that the user has named for its service. It never
// guesses the store's own endpoint, because the request may carry a token that is valid at Amazon.
func (e *endpoints) redirect(ctx context.Context, request *url.URL) error {
	service := awsmiddleware.GetServiceID(ctx)
	if service == "" || service == imds.ServiceID || service == "endpoint-credentials" {
		return nil // Options.Instance decides about the metadata addresses
	}
	variable := "AWS_ENDPOINT_URL_" + strings.ToUpper(strings.ReplaceAll(service, " ", "_"))
	endpoint, own := e.of(ctx, service)
	if endpoint == "" || (!own && isAmazon(endpoint)) {
		return &objstore.Error{Denied: true,
			Problem: fmt.Sprintf("the AWS profile or variables get the keys from Amazon's service %s, but the bucket is not at Amazon", service),
			Remedy:  "set " + variable + " to the server that shall issue the keys, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"}
	}
	target, err := url.Parse(endpoint)
	if err != nil || CheckEndpoint(endpoint) != nil {
		return &objstore.Error{Problem: fmt.Sprintf("the endpoint of the service %s is not the URL of a server", service),
			Remedy: "set " + variable + " like https://sts.example.com"}
	}
	if request.Host != target.Host {
		request.Scheme = target.Scheme
		request.Host = target.Host
		request.Path = strings.TrimSuffix(target.Path, "/") + cmp.Or(request.Path, "/")
		request.RawPath = ""
	}
	return nil
}
