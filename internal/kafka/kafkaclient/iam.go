package kafkaclient

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"regexp"
	"time"

	"github.com/aws/aws-msk-iam-sasl-signer-go/signer"
	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/smithy-go/logging"

	"github.com/ackproxy/ackproxy/internal/settings"
)

var regionForm = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-[0-9]+$`)

const (
	// roleSession names the sessions of a role. The library would make up a new name for each renewal, and a broker
	// refuses a connection that logs in again under another name.
	roleSession = "ackproxy"
	// renewEarly keeps us from signing with credentials that end during the authentication.
	renewEarly = 5 * time.Minute
	// keyLifetime is how long we keep credentials that name no end, since their file may change.
	keyLifetime = time.Minute
)

// newIAMTokenSource signs a new token for each authentication to Amazon MSK. It finds credentials where all programs
// for AWS look for them, but does not fetch them yet.
func newIAMTokenSource(region string) (*tokenSource, error) {
	if !regionForm.MatchString(region) {
		return nil, settings.PrefixErrorKey("aws_region",
			settings.InvalidValuef("write the region of the brokers, such as eu-west-1", "%q is not a region", region))
	}
	if _, err := loadAWSConfig(context.Background(), region); err != nil {
		return nil, settings.PrefixErrorKey("aws_region",
			settings.InvalidValuef("check the variables that begin with AWS_, and ~/.aws/config",
				"the settings for AWS cannot be read: %v", err))
	}

	cache := &credentialCache[aws.Credentials]{fetch: func(ctx context.Context) (credential[aws.Credentials], error) {
		return fetchAWSCredentials(ctx, region)
	}}
	sign := func(ctx context.Context) (token string, err error) {
		keys, err := cache.getOrFetch(ctx)
		if err == nil {
			token, _, err = signer.GenerateAuthTokenFromCredentialsProvider(ctx, region,
				credentials.StaticCredentialsProvider{Value: keys})
		}
		if err != nil { // not wrapped: it would pass for an error of the broker's connection
			return "", fmt.Errorf(
				"IAM %w (give the pod or machine a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY): %v",
				ErrToken, err)
		}
		return token, nil
	}
	return &tokenSource{token: sign, confirm: cache.markAccepted}, nil
}

// fetchAWSCredentials starts afresh each time: the library reads its files only once, and its cache waits for a request
// that hangs.
func fetchAWSCredentials(ctx context.Context, region string) (none credential[aws.Credentials], err error) {
	loaded, err := loadAWSConfig(ctx, region)
	if err != nil {
		return none, err
	}

	keys, err := loaded.Credentials.Retrieve(ctx)
	if err != nil {
		return none, err
	}

	expires := keys.Expires
	if !keys.CanExpire {
		expires = time.Now().Add(keyLifetime + renewEarly)
	}
	return credential[aws.Credentials]{value: keys, renewAt: expires.Add(-renewEarly), expiresAt: expires}, nil
}

func loadAWSConfig(ctx context.Context, region string) (aws.Config, error) {
	// The library strips the deadline from the context, so only the client can end a request.
	client := awshttp.NewBuildableClient().WithTimeout(fetchTimeout).WithTransportOptions(func(t *http.Transport) {
		t.DisableKeepAlives = true
	})
	return config.LoadDefaultConfig(ctx, config.WithRegion(region), config.WithLogger(logging.Nop{}),
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, roleSession)
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, roleSession)
		}))
}
