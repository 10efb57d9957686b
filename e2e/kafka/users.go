package kafka

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Password returns the password of a user in Options.Users.
func Password(user string) string { return user + "-password" }

func (o Options) users() []string {
	return strings.FieldsFunc(o.Users, func(r rune) bool { return r == ',' })
}

// broker is the common name in the brokers' certificate.
const broker = "broker"

// CAFile returns the path of the CA certificate, with which clients verify brokers.
func (c *Cluster) CAFile() string { return filepath.Join(c.Dir, "ca.pem") }

// Certificate returns the path of the file with a user's key and certificate.
func (c *Cluster) Certificate(user string) string { return filepath.Join(c.Dir, user+".pem") }

// certify creates the certificates of the brokers and of all users.
func (c *Cluster) certify() error {
	c.CA = certgen.NewCA("authority")
	pairs := map[string]certgen.Pair{broker: c.CA.Server([]string{"127.0.0.1"})}
	for _, user := range c.users() {
		pairs[user] = c.CA.Client(user)
	}
	err := os.WriteFile(c.CAFile(), c.CA.Cert, 0o600)
	for name, pair := range pairs {
		err = errors.Join(err, os.WriteFile(c.Certificate(name), append(pair.Key, pair.Cert...), 0o600))
	}
	return err
}

// addScram adds SCRAM-SHA-256 credentials for all users. Those for PLAIN are in the brokers' configuration.
func (c *Cluster) addScram(ctx context.Context) error {
	var all []kadm.UpsertSCRAM
	for _, user := range c.users() {
		all = append(all, kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: Password(user)})
	}
	if len(all) == 0 {
		return nil
	}
	done, err := c.Admin().AlterUserSCRAMs(ctx, nil, all)
	return errors.Join(err, done.Error())
}

// Allow adds ACLs and returns when the brokers apply them.
func (c *Cluster) Allow(ctx context.Context, rights ...*kadm.ACLBuilder) error {
	for _, r := range rights {
		made, err := c.Admin().CreateACLs(ctx, r)
		for _, one := range made {
			err = errors.Join(err, one.Err)
		}
		if err != nil {
			return fmt.Errorf("rights: %w", err)
		}
		if err := testkit.Until(ctx, "rights", func(ctx context.Context) bool {
			all, err := c.Admin().DescribeACLs(ctx, r)
			for _, one := range all {
				if one.Err != nil || len(one.Described) == 0 {
					return false
				}
			}
			return err == nil
		}); err != nil {
			return err
		}
	}
	return nil
}
