package cli

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
)

// SchemaRegistryFlag is the name of the flag that AddSchemaRegistryFlag adds.
const SchemaRegistryFlag = "schema-registry"

// AddSchemaRegistryFlag adds --schema-registry.
func AddSchemaRegistryFlag(cmd *cobra.Command, urls *RegistryURLs) {
	cmd.Flags().Var(urls, SchemaRegistryFlag,
		"decode keys and values with the schema registry at `URL` (default schema.registry.url in --command-config)")
}

// RegistryURLs is the value of --schema-registry.
type RegistryURLs struct {
	text string
}

// Set implements pflag.Value. It checks nothing, because pflag's error would repeat a password.
func (u *RegistryURLs) Set(text string) error {
	u.text = text
	return nil
}

// Type implements pflag.Value.
func (*RegistryURLs) Type() string { return "string" }

// String leaves out the credentials, because suggested commands repeat it.
func (u *RegistryURLs) String() string {
	urls, _ := u.parse() // NewDecoder reports the error
	var texts []string
	for _, parsed := range urls {
		parsed.User = nil
		texts = append(texts, parsed.String())
	}
	return strings.Join(texts, ",")
}

func (u *RegistryURLs) parse() ([]*url.URL, error) {
	if u.text == "" {
		return nil, nil
	}
	return parseRegistryURLs(strings.Split(u.text, ","))
}

func parseRegistryURLs(texts []string) ([]*url.URL, error) {
	var urls []*url.URL
	for _, text := range texts {
		parsed, err := serde.ParseRegistryURL(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		urls = append(urls, parsed)
	}
	return urls, nil
}

// NewDecoder returns a decoder for the registry of the flag, or else of the properties file. Only a wrong flag is an
// error. A mistake in the file is the error of each value that needs a schema.
func NewDecoder(flag RegistryURLs, client config.KafkaClient) (*serde.Decoder, error) {
	flagURLs, err := flag.parse()
	if err != nil {
		return nil, UsageErrorf("--%s: %w", SchemaRegistryFlag, err)
	}

	registry, err := chooseRegistry(flagURLs, client)
	if err != nil {
		return serde.NewDecoderWithoutRegistry(err), nil
	}
	return serde.NewDecoder(registry), nil
}

// chooseRegistry gives the credentials of the file, and its certificate, only to the servers that the file names.
func chooseRegistry(flagURLs []*url.URL, client config.KafkaClient) (serde.Registry, error) {
	file, fileErr := readRegistryProperties(client)
	fileURLs, urlErr := parseRegistryURLs(file.URLs)
	isInFile := func(u *url.URL) bool { return findSameServer(fileURLs, u) != nil }
	isElsewhere := func(u *url.URL) bool { return !isInFile(u) }

	switch {
	case slices.ContainsFunc(flagURLs, isElsewhere):
		hint := "credentials in --command-config go only to the " + clientprops.KeyRegistryURL + " of that file"
		return serde.Registry{URLs: formatURLs(flagURLs), UnauthorizedHint: hint}, nil
	case fileErr != nil:
		return serde.Registry{}, fileErr
	case urlErr != nil:
		return serde.Registry{}, fmt.Errorf("%s: %s: %w", client.Properties, clientprops.KeyRegistryURL, urlErr)
	case len(fileURLs) == 0:
		return serde.Registry{}, fmt.Errorf("%w (add --%s URL, or %s to the file of --command-config)",
			serde.ErrNoRegistry, SchemaRegistryFlag, clientprops.KeyRegistryURL)
	}

	tlsConfig, err := loadRegistryTLS(file.TLS)
	if err != nil {
		return serde.Registry{}, fmt.Errorf("%s: schema.registry.ssl: %w", client.Properties, err)
	}

	registry := serde.Registry{URLs: file.URLs, TLS: tlsConfig, Headers: file.Headers}
	registry.UnauthorizedHint = "check basic.auth.user.info or bearer.auth.token in " + client.Properties
	if !slices.ContainsFunc(flagURLs, func(u *url.URL) bool { return u.User != nil }) {
		registry.User = file.User
		registry.Password = file.Password
		registry.BearerToken = file.BearerToken
	}

	if len(flagURLs) > 0 {
		for _, u := range flagURLs {
			u.User = cmp.Or(u.User, findSameServer(fileURLs, u).User)
		}
		registry.URLs = formatURLs(flagURLs)
	}
	return registry, nil
}

// readRegistryProperties returns the URLs of the file even with an error.
func readRegistryProperties(client config.KafkaClient) (*clientprops.Registry, error) {
	if client.Properties == "" {
		return &clientprops.Registry{}, nil
	}

	data, err := client.ReadProperties()
	if err != nil {
		return &clientprops.Registry{}, err
	}

	file, mistakes := clientprops.ParseRegistry(client.Properties, data)
	if len(mistakes) > 0 {
		return file, errors.New(config.ProblemsIn(client.Properties, mistakes)[0].String())
	}
	return file, nil
}

func findSameServer(urls []*url.URL, wanted *url.URL) *url.URL {
	portOf := func(u *url.URL) string {
		return cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	}

	for _, u := range urls {
		if u.Scheme == wanted.Scheme && strings.EqualFold(u.Hostname(), wanted.Hostname()) && portOf(u) == portOf(wanted) {
			return u
		}
	}
	return nil
}

func formatURLs(urls []*url.URL) []string {
	var texts []string
	for _, u := range urls {
		texts = append(texts, u.String())
	}
	return texts
}

func loadRegistryTLS(t *clientprops.TLS) (*tls.Config, error) {
	if t == nil {
		return nil, nil
	}

	files := certs.ClientOptions{CA: t.CA.Path, Cert: t.Cert.Path, Key: t.Key.Path}
	extras := certs.Extras{CA: t.CA.Secrets, Cert: t.Cert.Secrets, Key: t.Key.Secrets, OnlyTLS13: t.OnlyTLS13}
	client, err := certs.NewClientWith(files, extras, nil)
	if err != nil {
		return nil, err
	}
	return client.Config(""), nil // the HTTP client sets the host
}
