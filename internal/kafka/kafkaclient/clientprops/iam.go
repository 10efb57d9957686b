package clientprops

import (
	"cmp"
	"regexp"
	"strings"
)

// IAM says which AWS credentials authenticate to Amazon MSK. The zero value means the default credentials of the pod or
// machine.
type IAM struct {
	Profile     string
	OnlyProfile bool // the default credentials must not serve if the profile has none

	// The default credentials assume this role, if there is one.
	RoleARN, SessionName, ExternalID, STSRegion string

	Mechanism Place
}

const (
	iamMechanism     = "AWS_MSK_IAM"
	iamPackage       = "software.amazon.msk.auth.iam."
	iamClientHandler = iamPackage + "IAMClientCallbackHandler"
	iamOAuthHandler  = iamPackage + "IAMOAuthBearerLoginCallbackHandler"

	// iamSessionName is the default of aws-msk-iam-auth. It is a part of the principal.
	iamSessionName = "aws-msk-iam-auth"
)

// knownIAMOption matches the options of aws-msk-iam-auth that ackproxy honours, or that cannot change the identity.
var knownIAMOption = regexp.MustCompile(
	`^aws(ProfileName|RoleArn|RoleSessionName|RoleExternalId|StsRegion|AddDefaultProviders|DebugCreds|MaxRetries|MaxBackOffTimeMs)$`)

// IAMOverOAuthBearer returns the lines with which a Java client uses IAM through a proxy.
func IAMOverOAuthBearer() []string {
	return []string{
		"sasl.mechanism=" + oauthBearer,
		keyJAAS + "=" + oauthModule + " required;",
		keyLoginHandler + "=" + iamOAuthHandler,
		keyClientHandler + "=" + iamOAuthHandler,
	}
}

// UsesIAM reports whether the content of a file authenticates with Amazon MSK's IAM, even if it has errors.
func UsesIAM(data []byte) bool {
	r := newReader("", data, Overrides{})
	_, usesSASL := r.readSecurityProtocol()
	return usesSASL && r.usesIAM()
}

func (r *reader) usesIAM() bool {
	mechanism := strings.ToUpper(r.propertyValue(r.mechanismKey()))
	return mechanism == iamMechanism || (mechanism == oauthBearer && r.propertyValue(keyLoginHandler) == iamOAuthHandler)
}

func (r *reader) readIAM() *IAM {
	options := r.readIAMOptions()
	hint := r.orYAML("remove it, and put these settings into an AWS profile that awsProfileName names", iamYAML)
	r.refuseUnknownOptions(options, knownIAMOption, hint)

	iam := &IAM{
		Profile:   options["awsProfileName"],
		RoleARN:   options["awsRoleArn"],
		Mechanism: r.placeOf(r.mechanismKey()),
	}
	if iam.RoleARN != "" {
		iam.SessionName = cmp.Or(options["awsRoleSessionName"], iamSessionName)
		iam.ExternalID = options["awsRoleExternalId"]
		iam.STSRegion = options["awsStsRegion"]
	}

	for _, value := range []string{iam.Profile, iam.RoleARN, iam.SessionName, iam.STSRegion} { // AWS's errors repeat them
		r.refuseJoinedSetting(keyJAAS, value, joinedToName)
	}

	forbidsDefaults := cmp.Or(options["awsAddDefaultProviders"], "true") != "true"
	iam.OnlyProfile = forbidsDefaults && iam.Profile != ""

	_, hasProfile := options["awsProfileName"]
	_, hasRole := options["awsRoleArn"]
	switch {
	case hasProfile && hasRole: // Java takes the role only if the profile fails
		r.addError(keyJAAS, "has both awsProfileName and awsRoleArn, so the identity depends on which of them works",
			"keep one of them")
	case (hasProfile || hasRole) && iam.Profile+iam.RoleARN == "":
		r.addError(keyJAAS, "awsProfileName or awsRoleArn is empty", "give it a value, or remove it")
	case !hasProfile && !hasRole && forbidsDefaults:
		r.addError(keyJAAS, "awsAddDefaultProviders forbids the default credentials, and no others are named",
			"add awsProfileName or awsRoleArn, or remove awsAddDefaultProviders")
	}
	return iam
}

// readIAMOptions checks the classes of either mechanism, and returns the options of its login module.
func (r *reader) readIAMOptions() loginOptions {
	removeClass := r.orYAML("remove the line to use the AWS credentials of this pod or machine", iamYAML)
	if strings.EqualFold(r.propertyValue(r.mechanismKey()), oauthBearer) {
		r.refuseOtherClasses(keyClientHandler, removeClass, iamOAuthHandler, oauthClientHandler)
		r.refuseOtherClasses(keyLoginClass, removeClass, oauthLoginClass)
		return r.readLoginOptions(oauthModule+" required;", "OAuthBearerLoginModule")
	}

	r.refuseOtherClasses(keyClientHandler, removeClass, iamClientHandler)
	r.refuseOtherClasses(keyLoginHandler, removeClass, iamClientHandler)
	r.refuseOtherClasses(keyLoginClass, removeClass)
	return r.readLoginOptions(iamPackage+"IAMLoginModule required;", "IAMLoginModule")
}
