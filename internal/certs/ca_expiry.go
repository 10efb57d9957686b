package certs

import (
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// TrustedCA is a CA on which connections to brokers depend.
type TrustedCA struct {
	File, Subject       string
	NotBefore, NotAfter time.Time // of its latest renewal in the file
}

// TrustedCAs returns the CAs in a client's trust store that have verified a broker. Before the first handshake, it
// returns the CA that expires last. It returns none for the CAs of the system. It also checks the files.
func TrustedCAs(c *Client) []TrustedCA {
	c.store.mu.Lock()
	defer c.store.mu.Unlock()
	c.store.reloadIfChanged()
	return c.store.caUsage.dependencies(c.store.current.Load().trust)
}

// caIdentity is the same for all renewals of a CA.
type caIdentity string

func identityOf(ca *x509.Certificate) caIdentity {
	return caIdentity(slices.Concat(ca.RawSubject, ca.RawSubjectPublicKeyInfo))
}

// caUsages has a *caUsage for the path of each trust store, because the proxy and its own clients often share one.
var caUsages sync.Map

// caUsage remembers which CAs of one trust store have verified brokers.
type caUsage struct {
	mu sync.Mutex
	// Each entry has the CAs that could verify one handshake. Any of them is enough.
	alternatives map[string][]caIdentity
	announced    map[string]bool // the problems that any client of the store has reported
}

func caUsageOf(path string) *caUsage {
	usage, _ := caUsages.LoadOrStore(path, &caUsage{alternatives: map[string][]caIdentity{}, announced: map[string]bool{}})
	return usage.(*caUsage)
}

func (u *caUsage) record(chains [][]*x509.Certificate) {
	var roots []caIdentity
	for _, chain := range chains {
		roots = append(roots, identityOf(chain[len(chain)-1]))
	}
	slices.Sort(roots)
	roots = slices.Compact(roots)

	var key strings.Builder
	for _, root := range roots {
		key.WriteString(string(root))
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	u.alternatives[key.String()] = roots
}

// dependencies implements TrustedCAs. u is nil for a server.
func (u *caUsage) dependencies(trust trustStore) (all []TrustedCA) {
	if u == nil || len(trust.certificates) == 0 {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()

	var needed []*x509.Certificate
	for _, key := range slices.Sorted(maps.Keys(u.alternatives)) {
		usable := slices.DeleteFunc(slices.Clone(trust.certificates), func(ca *x509.Certificate) bool {
			return !slices.Contains(u.alternatives[key], identityOf(ca))
		})
		if len(usable) > 0 && !slices.Contains(needed, lastToExpire(usable)) {
			needed = append(needed, lastToExpire(usable))
		}
	}
	if needed == nil {
		needed = append(needed, lastToExpire(trust.certificates))
	}

	for _, ca := range needed {
		all = append(all, trust.describe(ca))
	}
	return all
}

func lastToExpire(all []*x509.Certificate) *x509.Certificate {
	return slices.MaxFunc(all, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
}

func (t trustStore) describe(ca *x509.Certificate) TrustedCA {
	return TrustedCA{File: t.path, Subject: ca.Subject.String(), NotBefore: ca.NotBefore, NotAfter: ca.NotAfter}
}

// isFirstToAnnounce keeps several clients of one trust store from logging the same problem.
func (u *caUsage) isFirstToAnnounce(problem error) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	wasAnnounced := u.announced[problem.Error()]
	u.announced[problem.Error()] = true
	return !wasAnnounced
}

const renewCAHint = "put the brokers' current CA certificate into that file; no restart is needed"

func (ca TrustedCA) name() string { return "the trusted CA " + ca.Subject + " in " + ca.File }

func (ca TrustedCA) expiryDate() string { return ca.NotAfter.UTC().Format(dateLayout) }

// expiryProblem returns nil until the CA expires soon.
func (ca TrustedCA) expiryProblem(now time.Time) error {
	switch {
	case now.After(ca.NotAfter):
		problem := ca.name() + " expired on " + ca.expiryDate() + ", so new connections to its brokers fail"
		return &Error{Key: "ca", Problem: problem, Hint: renewCAHint}
	case expiresSoon(ca.NotBefore, ca.NotAfter, now):
		problem := ca.name() + " expires on " + ca.expiryDate() + ", and new connections to its brokers will then fail"
		return &Error{Key: "ca", Problem: problem, Hint: renewCAHint}
	}
	return nil
}

// expiredCAError says that a broker's certificate would be valid, if a CA in our own trust store had not expired.
type expiredCAError struct {
	ca    TrustedCA
	cause error
}

func (e *expiredCAError) Error() string {
	return e.ca.name() + " expired on " + e.ca.expiryDate() + " (" + renewCAHint + ")"
}

func (e *expiredCAError) Unwrap() error { return e.cause }

// chainsToExpiredCAs returns the chains that a certificate would have if the expired CAs were still valid.
func (t trustStore) chainsToExpiredCAs(leaf *x509.Certificate, options x509.VerifyOptions) [][]*x509.Certificate {
	now := time.Now()
	options.Roots = x509.NewCertPool()
	for _, ca := range t.certificates {
		if now.After(ca.NotAfter) {
			extended := *ca
			extended.NotAfter = now.Add(time.Hour)
			options.Roots.AddCert(&extended)
		}
	}

	chains, _ := leaf.Verify(options) // without chains, the first error stands
	return chains
}

// latestRenewal returns the certificate in the store that is the same CA as another one, and expires last.
func (t trustStore) latestRenewal(of *x509.Certificate) *x509.Certificate {
	return lastToExpire(slices.DeleteFunc(slices.Clone(t.certificates), func(ca *x509.Certificate) bool {
		return identityOf(ca) != identityOf(of)
	}))
}
