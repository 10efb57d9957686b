package kafkaclient

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
)

// The variables that Azure's webhook gives to each container of a pod. The file's path differs between its releases.
const (
	azureAuthorityVariable = "AZURE_AUTHORITY_HOST"
	azureTenantVariable    = "AZURE_TENANT_ID"
	azureClientVariable    = "AZURE_CLIENT_ID"
	azureFileVariable      = "AZURE_FEDERATED_TOKEN_FILE"
)

const azureSourceName = "Azure workload identity"

// newAzureTokenSource returns a source for Azure's workload identity. As with IAM, a missing identity shows only in an
// authentication, so that the settings can be validated outside the pod. clientID may be empty, and otherwise replaces
// that of the service account.
func newAzureTokenSource(scope, clientID string) *tokenSource {
	for _, variable := range []string{azureFileVariable, azureTenantVariable, azureAuthorityVariable} {
		if os.Getenv(variable) == "" {
			return newFailingAzureSource(variable + ` is not set (label the pod azure.workload.identity/use: "true", ` +
				"and check that Azure's webhook runs)")
		}
	}

	clientID = cmp.Or(clientID, os.Getenv(azureClientVariable))
	if clientID == "" {
		return newFailingAzureSource(azureClientVariable + " is not set (annotate the pod's service account with " +
			"azure.workload.identity/client-id, or set sasl.client_id)")
	}

	authority := strings.TrimSuffix(os.Getenv(azureAuthorityVariable), "/")
	endpoint := tokenEndpoint{
		name:      azureSourceName,
		url:       authority + "/" + url.PathEscape(os.Getenv(azureTenantVariable)) + "/oauth2/v2.0/token",
		form:      url.Values{"scope": {strings.TrimSpace(scope)}},
		caSetting: "the variable SSL_CERT_FILE",
	}

	path := os.Getenv(azureFileVariable)
	if jwtStart.MatchString(path) { // errors repeat the path
		return newFailingAzureSource(azureFileVariable + " has a token (set it to the path of the token's file)")
	}
	endpoint.useAssertion(assertionFile{path: path, clientID: clientID})

	source, err := endpoint.newTokenSource()
	if err != nil {
		return newFailingAzureSource(azureAuthorityVariable + " is not an HTTP address (write https://HOST/)")
	}
	return source
}

func newFailingAzureSource(cause string) *tokenSource {
	err := fmt.Errorf("%s %w: %s", azureSourceName, ErrToken, cause)
	return &tokenSource{token: func(context.Context) (string, error) { return "", err }, confirm: func() {}}
}
