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
		} {
			_, err := login.newMechanism()
			if err == nil || strings.Contains(err.Error(), value) != wantPrinted {
				t.Errorf("%s, %s: got the error %v, want the value in it: %v", login.Mechanism, value, err, wantPrinted)
			}
		}
	}
}
