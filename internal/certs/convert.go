package certs

import (
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

// ConversionToPEM returns a shell command that writes the content of a JKS or PKCS #12 store to a PEM file without a
// password. It returns "" for any other file.
func ConversionToPEM(store, pemFile string) string {
	data, _ := files.Read(store) // an unreadable file has no known format
	quoted := "'" + strings.ReplaceAll(store, "'", `'\''`) + "'"
	switch {
	case isJKS(data):
		return "keytool -importkeystore -srckeystore " + quoted +
			" -destkeystore converted.p12 -deststoretype PKCS12 && " +
			"openssl pkcs12 -nodes -in converted.p12 -out " + pemFile
	case isPKCS12(data):
		return "openssl pkcs12 -nodes -in " + quoted + " -out " + pemFile
	}
	return ""
}
