package certs

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	lookEvery  = time.Second      // minimum time between two checks of the files
	retryEvery = 10 * time.Second // retry broken files that have not changed: a certificate may have become valid
	warnBefore = 30 * 24 * time.Hour
)

// snapshot is the configuration for new connections. It never changes.
type snapshot struct {
	config  *tls.Config
	pair    *tls.Certificate  // nil for a client without a certificate
	pairs   []tls.Certificate // only for a client; pair is the one that expires first
	missing []string          // names that the certificate should have, but lacks
	trust   trust
}

// needed returns when the next certificate must be valid. The first one may have expired, because that must not prevent
// a start: it may be renewed at any moment.
func (s *snapshot) needed(now time.Time) time.Time {
	if s.pair == nil {
		return time.Time{}
	}
	return now
}

// Status describes the current state, for metrics and warnings.
type Status struct {
	Expires  time.Time // when our certificate expires; zero if there is none
	Problems []error   // current problems with the files and the certificate
}

// store has the latest valid snapshot of its files.
type store struct {
	files sources
	// build creates the next snapshot. Parts that cannot be used keep their old value, and are reported.
	build func(files *sources, last snapshot, now time.Time) (snapshot, []error)
	tell  func(error)
	now   func() time.Time
	every time.Duration // lookEvery, except in tests

	current atomic.Pointer[snapshot]

	mu           sync.Mutex // held while the files are checked; new connections do not wait for it
	looked, read time.Time
	seen         stamp
	wrong        []error // problems with the files
	problems     []error // all reported problems
}

// open reads the files for the first time. All of them must be valid.
func (s *store) open() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.Store(&snapshot{})
	s.looked = s.now()
	s.load(s.looked)
	if s.wrong == nil {
		s.report(s.looked)
	}
	return s.wrong
}

// newest returns the current snapshot. If the last check was long enough ago and no other goroutine is checking, it
// checks the files first.
func (s *store) newest() *snapshot {
	if s.mu.TryLock() {
		defer s.mu.Unlock()
		s.look()
	}
	return s.current.Load()
}

func (s *store) status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.look()
	status := Status{Problems: slices.Clone(s.problems)}
	if pair := s.current.Load().pair; pair != nil {
		status.Expires = pair.Leaf.NotAfter
	}
	return status
}

func (s *store) look() {
	now := s.now()
	if now.Sub(s.looked) < s.every {
		return
	}
	s.looked = now
	if !s.seen.equal(s.files.stamp()) || s.wrong != nil && now.Sub(s.read) >= retryEvery {
		s.load(now)
	}
	s.report(now)
}

func (s *store) load(now time.Time) {
	s.read, s.seen = now, s.files.read()
	last := s.current.Load()
	next, wrong := s.build(&s.files, *last, now)
	for i, err := range wrong {
		if last.config != nil {
			wrong[i] = fmt.Errorf("%w; the previous files stay in use", err)
		}
	}
	s.wrong = wrong
	s.current.Store(&next)
	for _, file := range s.files.all() {
		file.data = nil // do not keep private keys in memory
	}
}

// report reports each problem once, and again if it comes back.
func (s *store) report(now time.Time) {
	problems := append(slices.Clone(s.wrong), s.current.Load().problems(&s.files, now)...)
	for _, problem := range problems {
		told := slices.ContainsFunc(s.problems, func(e error) bool { return e.Error() == problem.Error() })
		if !told && s.tell != nil {
			s.tell(problem)
		}
	}
	s.problems = problems
}

// problems returns the problems of the certificate and the revocation list in use.
func (s *snapshot) problems(files *sources, now time.Time) (problems []error) {
	if s.pair != nil {
		from := s.pair.Leaf.NotBefore
		until := s.pair.Leaf.NotAfter
		switch date := until.UTC().Format(day); {
		case now.After(until):
			problem := "the certificate in use expired on " + date + ", so connections fail"
			problems = append(problems, &Error{Key: files.cert.key, Problem: problem, Hint: "renew it"})
		case until.Sub(now) < min(until.Sub(from)/10, warnBefore):
			problems = append(problems, &Error{Key: files.cert.key, Problem: "the certificate in use expires on " + date, Hint: "renew it"})
		}
	}
	if s.missing != nil {
		problems = append(problems, lacks(files.cert, s.pair, s.missing))
	}
	if until := s.trust.until; !until.IsZero() && now.After(until) {
		problem := fmt.Sprintf("the revocation list in %s expired on %s: certificates that were revoked later are still accepted",
			files.crl.path, until.UTC().Format(day))
		problems = append(problems, &Error{Key: files.crl.key, Problem: problem, Hint: "publish a new one"})
	}
	return problems
}

func lacks(file source, pair *tls.Certificate, names []string) error {
	has := slices.Clone(pair.Leaf.DNSNames)
	for _, ip := range pair.Leaf.IPAddresses {
		has = append(has, ip.String())
	}
	problem := fmt.Sprintf("the certificate in %s is not for %s, the address that clients connect to", file.path, strings.Join(names, ", "))
	if has == nil {
		return &Error{Key: file.key, Problem: problem, Hint: "it has no subject alternative names, and most clients ignore the common name"}
	}
	return &Error{Key: file.key, Problem: problem, Hint: "it is for " + strings.Join(has, ", ")}
}
