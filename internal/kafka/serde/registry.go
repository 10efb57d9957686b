package serde

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

const (
	requestTimeout = 5 * time.Second
	loadTimeout    = 20 * time.Second // for a schema with all its references
)

// Registry says how to reach a schema registry with Confluent's API.
type Registry struct {
	URLs           []string // tried in this order; a URL may contain a user and a password
	User, Password string   // for basic authentication
	BearerToken    string
	Headers        map[string]string // for each request
	TLS            *tls.Config       // nil for the system's CAs

	UnauthorizedHint string // what to do if the registry asks for credentials; may be empty
}

// ParseRegistryURL checks the URL of a schema registry. Its error does not repeat the URL, which may have a password.
func ParseRegistryURL(text string) (*url.URL, error) {
	parsed, err := url.Parse(text)
	if err != nil || parsed.Hostname() == "" || (parsed.Scheme != "http" && parsed.Scheme != "https") {
		return nil, errors.New("the URL of the schema registry must be like https://HOST:PORT")
	}

	// With a bare / ? or # in a password, the user passes for the host, and the rest would appear in messages.
	if strings.Contains(parsed.Path+parsed.RawQuery+parsed.Fragment, "@") {
		return nil, errors.New("the password in the URL of the schema registry must be percent-encoded")
	}
	return parsed, nil
}

// schemaSource is the text of a schema, and of all that it refers to.
type schemaSource struct {
	text       string
	references []namedText // each comes after its own references
	size       int
}

type namedText struct {
	name, text string
}

type registryClient struct {
	client           *sr.Client
	hosts            string // for messages
	unauthorizedHint string
}

func newRegistryClient(registry Registry) (*registryClient, error) {
	if len(registry.URLs) == 0 {
		return nil, ErrNoRegistry
	}

	var hosts []string
	for _, text := range registry.URLs {
		parsed, err := ParseRegistryURL(text)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, parsed.Host)
	}

	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = registry.TLS
	httpClient := &http.Client{
		Transport: limitedTransport{next: transport},
		Timeout:   requestTimeout,
		// A redirect could take the credentials to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	addHeaders := func(request *http.Request) error {
		for name, value := range registry.Headers {
			request.Header.Set(name, value)
		}
		return nil
	}
	opts := []sr.ClientOpt{sr.URLs(registry.URLs...), sr.HTTPClient(httpClient), sr.UserAgent("ackproxy"),
		sr.BearerToken(registry.BearerToken), sr.PreReq(addHeaders)}
	if registry.User != "" || registry.Password != "" {
		opts = append(opts, sr.BasicAuth(registry.User, registry.Password))
	}

	client, err := sr.NewClient(opts...)
	if err != nil {
		return nil, err
	}
	return &registryClient{
		client:           client,
		hosts:            strings.Join(hosts, ", "),
		unauthorizedHint: registry.UnauthorizedHint,
	}, nil
}

// limitedTransport limits the size of responses, which the client reads into memory.
type limitedTransport struct {
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t limitedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(request)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, 2*MaxSchemaBytes) // JSON escapes the schema's quotes
	}
	return response, err
}

var errSchemaTooLarge = fmt.Errorf("the schema is too large (the limits are %d MiB and %d references)",
	MaxSchemaBytes>>20, MaxSchemaReferences)

// loadSchema fetches and compiles a schema. It also returns the size of its text.
func (c *registryClient) loadSchema(ctx context.Context, id int) (compiled schema, size int, err error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	fetched, err := c.client.SchemaByID(ctx, id)
	if err != nil {
		return nil, 0, c.describeError(err, "the schema")
	}

	fetcher := referenceFetcher{client: c, source: schemaSource{text: fetched.Schema}}
	if err := fetcher.addReferences(ctx, fetched); err != nil {
		return nil, 0, err
	}

	switch fetched.Type {
	case sr.TypeProtobuf:
		compiled, err = compileProtobuf(ctx, fetcher.source)
	case sr.TypeJSON:
		compiled, err = compileJSONSchema(fetcher.source)
	default:
		compiled, err = compileAvro(fetcher.source)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("the schema is not valid: %.300s", err)
	}
	return compiled, fetcher.source.size, nil
}

type referenceFetcher struct {
	client *registryClient
	source schemaSource
	seen   []sr.SchemaReference
}

// addReferences fetches each reference once, so a cycle ends. The compiler decides whether its format allows one.
func (f *referenceFetcher) addReferences(ctx context.Context, parent sr.Schema) error {
	f.source.size += len(parent.Schema)
	if f.source.size > MaxSchemaBytes || len(f.seen) > MaxSchemaReferences {
		return errSchemaTooLarge
	}

	for _, reference := range parent.References {
		if slices.Contains(f.seen, reference) {
			continue
		}
		f.seen = append(f.seen, reference)

		// Old records outlive the soft deletion of their schemas.
		withDeleted := sr.WithParams(ctx, sr.ShowDeleted)
		fetched, err := f.client.client.SchemaByVersion(withDeleted, reference.Subject, reference.Version)
		if err != nil {
			return f.client.describeError(err, fmt.Sprintf("the schema's reference %.200q", reference.Name))
		}

		if err := f.addReferences(ctx, fetched.Schema); err != nil {
			return err
		}
		f.source.references = append(f.source.references, namedText{name: reference.Name, text: fetched.Schema.Schema})
	}
	return nil
}

// outageError says that the registry gave no response, so a request for another schema would fail too.
type outageError struct {
	error
	isTimeout bool
}

// describeError never repeats a URL or the body of a response, because either may contain credentials.
func (c *registryClient) describeError(err error, wanted string) error {
	registry := "the schema registry at " + c.hosts
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errSchemaTooLarge
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &outageError{error: fmt.Errorf("%s did not respond in time", registry), isTimeout: true}
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return &outageError{error: fmt.Errorf("%s cannot be reached: %w", registry, failed.Err)}
	}

	response, ok := errors.AsType[*sr.ResponseError](err)
	switch {
	case !ok:
		return fmt.Errorf("%s has sent something that is not a schema (check its URL)", registry)
	case response.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("%s needs credentials, or has refused them (%s)", registry, cmp.Or(c.unauthorizedHint, "HTTP 401"))
	case response.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%s does not allow this user to read %s (HTTP 403)", registry, wanted)
	case response.StatusCode == http.StatusNotFound && response.ErrorCode > http.StatusNotFound:
		return fmt.Errorf("%s does not have %s", registry, wanted)
	case response.StatusCode < http.StatusInternalServerError:
		return fmt.Errorf("%s has responded with HTTP %d (check its URL)", registry, response.StatusCode)
	}
	return fmt.Errorf("%s has failed with HTTP %d", registry, response.StatusCode)
}
