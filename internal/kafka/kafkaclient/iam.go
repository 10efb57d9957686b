package kafkaclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-msk-iam-sasl-signer-go/signer"
	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/settings"
)

const regionPattern = `[a-z]+(?:-[a-z]+)+-[0-9]+`

var (
	regionForm = regexp.MustCompile(`^` + regionPattern + `$`)
	mskAddress = regexp.MustCompile(
		`\.kafka(?:-serverless)?\.(` + regionPattern + `)\.(?:amazonaws\.com(?:\.cn)?|api\.aws|on\.aws)\.?:\d+$`)
)

const (
	// roleSession names the sessions of a role. The library would make up a new name for each renewal, and a broker
	// refuses a connection that logs in again under another name.
	roleSession = "ackproxy"
	// renewEarly keeps us from signing with credentials that end during the authentication.
	renewEarly = 5 * time.Minute
	// keyLifetime is how long we keep credentials that name no end, since their file may change.
	keyLifetime = time.Minute
)

// UsesIAM reports whether a cluster authenticates with Amazon MSK's IAM.
func UsesIAM(c Cluster) bool {
	s := c.SASL
	return s != nil && (s.AWSRegion != "" || (s.properties != nil && s.properties.SASL.IAM != nil))
}

// SharesMSKBroker reports whether two lists of host:port name the same broker of Amazon MSK, on any of its listeners.
func SharesMSKBroker(a, b []string) bool {
	return slices.ContainsFunc(a, func(one string) bool {
		host, _, _ := strings.Cut(strings.ToLower(one), ":")
		return regionOfBrokers([]string{one}) != "" && slices.ContainsFunc(b, func(other string) bool {
			return strings.HasPrefix(strings.ToLower(other), host+":")
		})
	})
}

// regionOfBrokers returns the region in the first host name of Amazon MSK, or "".
func regionOfBrokers(addresses []string) string {
	for _, address := range addresses {
		if match := mskAddress.FindStringSubmatch(strings.ToLower(address)); match != nil {
			return match[1]
		}
	}
	return ""
}

// newIAMTokenSource signs a new token for each authentication to Amazon MSK. It finds credentials where all programs
// for AWS look for them, but does not fetch them yet. Without a region, it takes the region from AWS's settings.
func newIAMTokenSource(region string, identity clientprops.IAM) (*tokenSource, error) {
	region, err := checkAWSSettings(region, identity)
	if err != nil {
		return nil, settings.PrefixErrorKey("aws_region", err)
	}

	cache := &credentialCache[aws.Credentials]{fetch: func(ctx context.Context) (credential[aws.Credentials], error) {
		return fetchAWSCredentials(ctx, region, identity)
	}}
	sign := func(ctx context.Context) (token string, err error) {
		keys, err := cache.getOrFetch(ctx)
		if err == nil {
			token, _, err = signer.GenerateAuthTokenFromCredentialsProvider(ctx, region,
				credentials.StaticCredentialsProvider{Value: keys})
		}
		if err != nil { // not wrapped: it would pass for an error of the broker's connection
			return "", fmt.Errorf("IAM %w (%s): %v", ErrToken, credentialsHint(identity), err)
		}
		return token, nil
	}
	return &tokenSource{token: sign, confirm: cache.markAccepted}, nil
}

func credentialsHint(identity clientprops.IAM) string {
	switch {
	case identity.Profile != "":
		return "check the credentials of the profile in awsProfileName"
	case identity.RoleARN != "":
		return "the pod or machine needs AWS credentials that may assume the role in awsRoleArn"
	}
	return "give the pod or machine a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
}

// checkAWSSettings reads only variables and files, and returns the region to sign for.
func checkAWSSettings(region string, identity clientprops.IAM) (string, error) {
	if region != "" && !regionForm.MatchString(region) {
		return "", settings.InvalidValuef("write the region of the brokers, such as eu-west-1", "%q is not a region", region)
	}

	loaded, err := loadAWSConfig(context.Background(), region, identity.Profile)
	const setRegion = "set AWS_REGION to the region of the brokers, such as eu-west-1"
	missing, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	switch {
	case isMissing && missing.Profile == identity.Profile:
		return "", settings.InvalidValuef(
			"correct or create it, or remove awsProfileName to use the credentials of this pod or machine",
			"the AWS profile %q in awsProfileName does not exist", identity.Profile)
	case err != nil:
		return "", settings.InvalidValuef("check the variables that begin with AWS_, and ~/.aws/config",
			"the settings for AWS cannot be read: %v", err)
	case identity.OnlyProfile && !profileHasCredentials(loaded):
		return "", settings.InvalidValuef("add credentials to the profile, or remove awsAddDefaultProviders",
			"%v", errEmptyProfile)
	case loaded.Region == "":
		return "", settings.InvalidValuef(setRegion, "IAM needs a region, and the brokers' host names have none")
	case !regionForm.MatchString(loaded.Region):
		return "", settings.InvalidValuef(setRegion, "%q in the settings for AWS is not a region", loaded.Region)
	}
	return loaded.Region, nil
}

// fetchAWSCredentials starts afresh each time: the library reads its files only once, and its cache waits for a request
// that hangs.
func fetchAWSCredentials(
	ctx context.Context,
	region string,
	identity clientprops.IAM,
) (none credential[aws.Credentials], err error) {
	loaded, err := loadCredentialSource(ctx, region, identity)
	if err != nil {
		return none, err
	}

	provider := loaded.Credentials
	if identity.RoleARN != "" {
		provider = newRoleProvider(loaded, identity)
	}
	keys, err := provider.Retrieve(ctx)
	if err != nil {
		return none, err
	}

	expires := keys.Expires
	if !keys.CanExpire {
		expires = time.Now().Add(keyLifetime + renewEarly)
	}
	return credential[aws.Credentials]{value: keys, renewAt: expires.Add(-renewEarly), expiresAt: expires}, nil
}

var errEmptyProfile = errors.New(
	"the AWS profile in awsProfileName has no credentials, and awsAddDefaultProviders forbids all others")

// loadCredentialSource lets a profile without credentials fall to the default chain, as Java does. The library would
// skip the variables and the pod's web identity, and take the machine's role.
func loadCredentialSource(ctx context.Context, region string, identity clientprops.IAM) (aws.Config, error) {
	loaded, err := loadAWSConfig(ctx, region, identity.Profile)
	switch {
	case err != nil || identity.Profile == "" || profileHasCredentials(loaded):
		return loaded, err
	case identity.OnlyProfile:
		return aws.Config{}, errEmptyProfile
	}
	return loadAWSConfig(ctx, region, "")
}

// profileHasCredentials reports whether the loaded profile has keys, or names any way to get them.
func profileHasCredentials(loaded aws.Config) bool {
	for _, source := range loaded.ConfigSources {
		if p, isProfile := source.(config.SharedConfig); isProfile {
			provider := cmp.Or(p.RoleARN, p.WebIdentityTokenFile, p.CredentialProcess, p.LoginSession,
				p.SSOSessionName, p.SSOStartURL, p.SSOAccountID, p.SSORoleName)
			return p.Credentials.HasKeys() || provider != ""
		}
	}
	return false
}

// newRoleProvider assumes a role. If that fails, Java would go on with the default credentials, which are somebody
// else's. This provider fails instead.
func newRoleProvider(loaded aws.Config, identity clientprops.IAM) aws.CredentialsProvider {
	client := sts.NewFromConfig(loaded, func(o *sts.Options) { o.Region = cmp.Or(identity.STSRegion, o.Region) })
	return stscreds.NewAssumeRoleProvider(client, identity.RoleARN, func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName = identity.SessionName
		if identity.ExternalID != "" {
			o.ExternalID = &identity.ExternalID
		}
	})
}

// loadAWSConfig takes the region and the profile from AWS's settings if they are empty.
func loadAWSConfig(ctx context.Context, region, profile string) (aws.Config, error) {
	// The library strips the deadline from the context, so only the client can end a request.
	client := awshttp.NewBuildableClient().WithTimeout(fetchTimeout).WithTransportOptions(func(t *http.Transport) {
		t.DisableKeepAlives = true
	})
	return config.LoadDefaultConfig(ctx, config.WithRegion(region), config.WithLogger(logging.Nop{}),
		config.WithSharedConfigProfile(profile), config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, roleSession)
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, roleSession)
		}))
}
