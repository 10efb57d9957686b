// Package policyv1 has the generated code of the plugin protocol.
//
// This package is plumbing. docs/library.md lists the packages for users.
package policyv1
