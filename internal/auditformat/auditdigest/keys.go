package auditdigest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

// KeyID returns a short name for a key. It tells people which key to ask for, and proves nothing.
func KeyID(key ed25519.PublicKey) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:8])
}

// ReadPrivateKey reads the signing key from a PEM file.
func ReadPrivateKey(path string) (ed25519.PrivateKey, error) {
	keys, err := readPEMKeys[ed25519.PrivateKey](path, x509.ParsePKCS8PrivateKey,
		"unencrypted Ed25519 private key in PEM form")
	if err != nil {
		return nil, err
	}
	return keys[0], nil
}

// ReadPublicKeys reads all public keys from a PEM file.
func ReadPublicKeys(path string) ([]ed25519.PublicKey, error) {
	return readPEMKeys[ed25519.PublicKey](path, x509.ParsePKIXPublicKey,
		"Ed25519 public key in PEM form (create it: openssl pkey -in audit.key -pubout -out audit.pub)")
}

func readPEMKeys[K any](path string, parse func([]byte) (any, error), wanted string) (keys []K, err error) {
	text, err := files.ReadText(path)
	if err != nil {
		return nil, err
	}

	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		parsed, _ := parse(block.Bytes) // the file may also have blocks of other types
		if key, ok := parsed.(K); ok {
			keys = append(keys, key)
		}
	}

	if keys == nil {
		return nil, fmt.Errorf("%s has no %s", path, wanted)
	}
	return keys, nil
}
