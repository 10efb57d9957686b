package kafkaclient

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/aws/aws-msk-iam-sasl-signer-go/signer"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/smithy-go/logging"
	"golang.org/x/oauth2"

	"github.com/ackproxy/ackproxy/internal/settings"
)

var regionForm = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-[0-9]+$`)

const (
	// roleSession names the sessions of a role. The library would make up a new name for each renewal, and a broker
	// refuses a connection that logs in again under another name.
	roleSession = "ackproxy"
	// renewEarly keeps us from signing with credentials that end during the login.
	renewEarly = 5 * time.Minute
)

// iamTokens signs a new token for each login to Amazon MSK. Only the credentials are cached.
type iamTokens struct {
	region      string
	credentials aws.CredentialsProvider
}

// newIAMTokens finds credentials where all programs for AWS look for them. It does not fetch them yet.
func newIAMTokens(region string) (oauth2.TokenSource, error) {
	if !regionForm.MatchString(region) {
		return nil, settings.Below("aws_region", settings.Bad("write the region of the brokers, such as eu-west-1", "%q is not a region", region))
	}
	loaded, err := config.LoadDefaultConfig(context.Background(), config.WithRegion(region), config.WithLogger(logging.Nop{}),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = renewEarly }),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) { o.RoleSessionName = cmp.Or(o.RoleSessionName, roleSession) }),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = cmp.Or(o.RoleSessionName, roleSession) }))
	if err != nil {
		return nil, settings.Below("aws_region", settings.Bad("check the variables that begin with AWS_, and ~/.aws/config", "the settings for AWS cannot be read: %v", err))
	}
	return iamTokens{region: region, credentials: loaded.Credentials}, nil
}

// Token implements oauth2.TokenSource.
func (t iamTokens) Token() (*oauth2.Token, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	token, _, err := signer.GenerateAuthTokenFromCredentialsProvider(ctx, t.region, t.credentials)
	if err != nil { // not wrapped: it would pass for an error of the broker's connection
		return nil, fmt.Errorf("IAM %w (give the pod or machine a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY): %v", ErrToken, err)
	}
	return &oauth2.Token{AccessToken: token}, nil
}
