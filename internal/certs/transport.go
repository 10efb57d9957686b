package certs

import "fmt"

// TransportKey returns a text that is equal for clients whose handshakes have the same result, because they trust the
// same authorities and present the same certificate. A nil client stands for plaintext.
func TransportKey(c *Client) string {
	if c == nil {
		return "plaintext"
	}
	return fmt.Sprintf("%q %q %q %t", c.options.CA, c.options.Cert, c.options.ServerName, c.onlyTLS13)
}
