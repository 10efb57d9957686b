// Package logins tests the manual's recipes for Kerberos and for Amazon MSK's IAM, with Java and real brokers: make logins.
// It also tests OAuth against a real Keycloak: make keycloak.
package logins
