// Package targets checks the make targets that the docs name. Most of them take too long for CI, and so could break
// unnoticed. Run it with "make test-targets". The tests of "make release-check" are quick, and "make test" runs them.
package targets
