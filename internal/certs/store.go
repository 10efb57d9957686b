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
	fileCheckInterval = time.Second // minimum time between two checks of the files
	// retry broken files that have not changed: a certificate may have become valid
	reloadRetryInterval = 10 * time.Second
	expiryWarningPeriod = 30 * 24 * time.Hour
)

// snapshot is the configuration for new connections. It never changes.
type snapshot struct {
	config       *tls.Config
	pair         *tls.Certificate // only for a server
	clientKeys   clientKeys
	missingNames []string // names that the certificate should have, but lacks
	trust        trustStore
}

// validityCheckTime returns when the next certificate must be valid. The first one may have expired, because that must
// not prevent a start: it may be renewed at any moment.
func (s *snapshot) validityCheckTime(now time.Time) time.Time {
	if s.pair == nil {
		return time.Time{}
	}
	return now
}

// firstExpiringPair returns the certificate in use that expires first, or nil.
func (s *snapshot) firstExpiringPair(now time.Time) *tls.Certificate {
	if offered := s.clientKeys.offeredAt(now); len(offered) > 0 {
		return new(slices.MinFunc(offered, compareExpiry))
	}
	return s.pair
}

// Status describes the current state, for metrics and warnings.
type Status struct {
	Expires  time.Time // when our certificate expires; zero if there is none
	Problems []error   // current problems with the files and the certificate
}

// reloadingStore has the latest valid snapshot of its files.
type reloadingStore struct {
	files pemFiles
	// build creates the next snapshot. Parts that cannot be used keep their old value, and are reported.
	build         func(files *pemFiles, last snapshot, now time.Time) (snapshot, []error)
	onProblem     func(error)
	caUsage       *caUsage // nil for a server
	now           func() time.Time
	checkInterval time.Duration // fileCheckInterval, except in tests

	current atomic.Pointer[snapshot]

	mu                  sync.Mutex // held while the files are checked; new connections do not wait for it
	checkedAt, loadedAt time.Time
	loadedVersions      fileVersions
	loadErrors          []error // problems with the files
	problems            []error // all reported problems
}

// loadInitialFiles reads the files for the first time. All of them must be valid.
func (s *reloadingStore) loadInitialFiles() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.Store(&snapshot{})
	s.checkedAt = s.now()
	s.loadFiles(s.checkedAt)
	if s.loadErrors == nil {
		s.reportNewProblems(s.checkedAt)
	}
	return s.loadErrors
}

// refreshedSnapshot returns the current snapshot. If the last check was long enough ago and no other goroutine is
// checking, it checks the files first.
func (s *reloadingStore) refreshedSnapshot() *snapshot {
	if s.mu.TryLock() {
		defer s.mu.Unlock()
		s.reloadIfChanged()
	}
	return s.current.Load()
}

func (s *reloadingStore) refreshedStatus() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reloadIfChanged()
	status := Status{Problems: slices.Clone(s.problems)}
	if pair := s.current.Load().firstExpiringPair(s.now()); pair != nil {
		status.Expires = pair.Leaf.NotAfter
	}
	return status
}

func (s *reloadingStore) reloadIfChanged() {
	now := s.now()
	if now.Sub(s.checkedAt) < s.checkInterval {
		return
	}
	s.checkedAt = now
	if !s.loadedVersions.equal(s.files.statFiles()) ||
		(s.loadErrors != nil && now.Sub(s.loadedAt) >= reloadRetryInterval) {
		s.loadFiles(now)
	}
	s.reportNewProblems(now)
}

func (s *reloadingStore) loadFiles(now time.Time) {
	s.loadedAt, s.loadedVersions = now, s.files.readConsistently()
	last := s.current.Load()
	next, errs := s.build(&s.files, *last, now)
	for i, err := range errs {
		if last.config != nil {
			errs[i] = fmt.Errorf("%w; the previous files stay in use", err)
		}
	}

	s.loadErrors = errs
	s.current.Store(&next)
	for _, file := range s.files.allFiles() {
		file.data = nil // do not keep private keys in memory
	}
}

// reportNewProblems reports each problem once, and again if it comes back.
func (s *reloadingStore) reportNewProblems(now time.Time) {
	problems := append(slices.Clone(s.loadErrors), s.current.Load().expiryAndNameProblems(&s.files, now)...)
	for _, problem := range problems {
		wasReported := slices.ContainsFunc(s.problems, func(e error) bool { return e.Error() == problem.Error() })
		if !wasReported && s.onProblem != nil {
			s.onProblem(problem)
		}
	}

	for _, ca := range s.caUsage.dependencies(s.current.Load().trust) {
		problem := ca.expiryProblem(now)
		if problem == nil {
			continue
		}
		problems = append(problems, problem)
		if s.onProblem != nil && s.caUsage.isFirstToAnnounce(problem) {
			s.onProblem(problem)
		}
	}
	s.problems = problems
}

// expiryAndNameProblems returns the problems of the certificate and the revocation list in use.
func (s *snapshot) expiryAndNameProblems(files *pemFiles, now time.Time) (problems []error) {
	if s.clientKeys.isServerOnly {
		problems = append(problems, &Error{
			Key: files.cert.settingKey,
			Problem: "the certificate in " + files.cert.path +
				" is not for clients, so connections fail if a broker asks for a certificate",
			Hint: "remove the key store, or " + ClientUsageHint,
		})
	}

	if pair := s.firstExpiringPair(now); pair != nil {
		from := pair.Leaf.NotBefore
		until := pair.Leaf.NotAfter
		switch date := until.UTC().Format(dateLayout); {
		case now.After(until):
			problem := "the certificate in use expired on " + date + ", so connections fail"
			problems = append(problems, &Error{Key: files.cert.settingKey, Problem: problem, Hint: "renew it"})
		case expiresSoon(from, until, now):
			problems = append(problems, &Error{
				Key:     files.cert.settingKey,
				Problem: "the certificate in use expires on " + date,
				Hint:    "renew it",
			})
		}
	}

	if s.missingNames != nil {
		problems = append(problems, missingNamesError(files.cert, s.pair, s.missingNames))
	}
	if until := s.trust.crlExpiry; !until.IsZero() && now.After(until) {
		problem := fmt.Sprintf(
			"the revocation list in %s expired on %s: certificates that were revoked later are still accepted",
			files.crl.path, until.UTC().Format(dateLayout))
		problems = append(problems, &Error{Key: files.crl.settingKey, Problem: problem, Hint: "publish a new one"})
	}
	return problems
}

func expiresSoon(from, until, now time.Time) bool {
	return until.Sub(now) < min(until.Sub(from)/10, expiryWarningPeriod)
}

func missingNamesError(file pemFile, pair *tls.Certificate, names []string) error {
	has := slices.Clone(pair.Leaf.DNSNames)
	for _, ip := range pair.Leaf.IPAddresses {
		has = append(has, ip.String())
	}

	problem := fmt.Sprintf("the certificate in %s is not for %s, the address that clients connect to",
		file.path, strings.Join(names, ", "))
	if has == nil {
		return &Error{
			Key:     file.settingKey,
			Problem: problem,
			Hint:    "it has no subject alternative names, and most clients ignore the common name",
		}
	}
	return &Error{Key: file.settingKey, Problem: problem, Hint: "it is for " + strings.Join(has, ", ")}
}
