// Package pluginpb has the protocol between ackproxy and plugins, ackproxy/policy/v1/policy.proto, and the generated
// code. After a change of the proto file, run these commands in this directory:
//
//	npx --yes @bufbuild/buf@1.75.0 lint
//	go generate
//	../../.ci/lint/run generate
//
// The versions of the generators are set here and in buf.gen.yaml. The last command writes the Python package's code.
//
// This package is plumbing. docs/library.md lists the packages for users.
package pluginpb

//go:generate npx --yes @bufbuild/buf@1.75.0 generate
