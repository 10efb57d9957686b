package kafkaclient

import (
	"path/filepath"
	"strings"
	"testing"
)

// A slip such as password_file: ${KAFKA_PASSWORD} makes a secret the path of a missing file.
func TestSecretInPlaceOfItsPathIsNotPrinted(t *testing.T) {
	t.Parallel()
	for value, wantPrinted := range map[string]bool{
		"correct-horse":                          false,
		"Zq3/Xv9+Lm2Kp7/Rt5Wb8==":                false,
		"aB38Q~Xv9.Lm2Kp7_Rt5.wb":                false,
		filepath.Join(t.TempDir(), "KafkaLogin"): true,
		"secrets/password":                       true,
		"password.txt":                           true,
	} {
		for _, login := range []SASL{
			{Mechanism: "PLAIN", Username: "shop", PasswordFile: value},
			{Mechanism: oauthBearer, TokenURL: "https://idp.example.com", ClientID: "shop", ClientSecretFile: value},
			{Mechanism: oauthBearer, TokenURL: "https://idp.example.com", ClientAssertionFile: value},
		} {
			_, err := login.newMechanism()
			if err == nil || strings.Contains(err.Error(), value) != wantPrinted {
				t.Errorf("%s, %s: got the error %v, want the value in it: %v", login.Mechanism, value, err, wantPrinted)
			}
		}
	}
}

func TestMissingTokenFileIsNotTakenForAToken(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{
		"/secrets/identity/token":       "/secrets/identity/token",
		"${TOKEN_FILE}":                 "${TOKEN_FILE} is not replaced in this setting (write the file's path in its place)",
		"${DIR}/token":                  "${DIR} is not replaced",
		"${AZURE_FEDERATED_TOKEN_FILE}": "azure_scope",
	} {
		for _, login := range []SASL{
			{Mechanism: oauthBearer, TokenFile: path},
			{Mechanism: oauthBearer, TokenURL: "https://idp.example.com", ClientAssertionFile: path},
		} {
			_, err := login.newMechanism()
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "itself") {
				t.Errorf("%s: got the error %v, want %q, and no word of a secret", path, err, want)
			}
		}
	}
}
