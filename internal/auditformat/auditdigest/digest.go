// Package auditdigest defines the digests of an audit log, for the writer and for verification. Start with Digest.
//
// A digest is the last field of "control" in an event of the kind digest or stop. It covers a range of lines of one
// stream, and its own line up to the field sha256. The range begins with the line of the previous digest, so the
// digests form a chain. docs/reference/audit-storage.md has the format.
package auditdigest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
)

const (
	// Version is the version of the format.
	Version = 1
	// MaxLines limits the lines of one digest, so that its own line stays below 8 KiB.
	MaxLines = 1500
	// CheckSize is how many bytes of each line's hash a digest lists. They only locate a change: the proof is sha256.
	CheckSize = 2

	digestFieldStart = `,"digest":{`
	sumKey           = `,"sha256":"`
	// signatureDomain keeps a signature from being valid for anything else that the key signs.
	signatureDomain = "ackproxy audit digest v1\n"
)

// ErrNewer means that a later release has written the digest.
var ErrNewer = errors.New("the digest has a newer version")

// Digest is a parsed digest.
type Digest struct {
	V         int    `json:"v"`
	Stream    string `json:"of"` // differs from the stream of its line after a crash
	First     uint64 `json:"first_seq"`
	Last      uint64 `json:"last_seq"`
	Checks    []byte `json:"checks"`
	KeyID     string `json:"key_id,omitempty"`
	SHA256    string `json:"sha256,omitempty"`
	Signature []byte `json:"signature,omitempty"`

	prefix []byte // its line, up to sha256
	sum    []byte
}

// Append completes a control event with a digest. line has nothing but that line, with "control" still open. hashes has
// the SHA-256 of each covered line, without its line end. key may be nil.
func Append(line []byte, stream string, first uint64, hashes []byte, key ed25519.PrivateKey) []byte {
	d := Digest{V: Version, Stream: stream, First: first, Last: first + uint64(len(hashes)/sha256.Size) - 1}
	for i := 0; i < len(hashes); i += sha256.Size {
		d.Checks = append(d.Checks, hashes[i:i+CheckSize]...)
	}

	if key != nil {
		d.KeyID = KeyID(key.Public().(ed25519.PublicKey))
	}

	fields, _ := json.Marshal(d) // these types cannot fail
	line = append(append(line, digestFieldStart...), fields[1:len(fields)-1]...)
	d.sum = hashLinesAndPrefix(hashes, line)
	if key != nil {
		d.Signature = ed25519.Sign(key, signedMessage(line, d.sum))
	}
	return append(d.appendSumAndSignature(line), '\n')
}

func hashLinesAndPrefix(hashes, prefix []byte) []byte {
	h := sha256.New()
	h.Write(hashes)
	h.Write(prefix)
	return h.Sum(nil)
}

// signedMessage has the line itself, so that its signature can be checked even if covered lines have expired.
func signedMessage(prefix, sum []byte) []byte {
	return append(append([]byte(signatureDomain), prefix...), sum...)
}

func (d *Digest) appendSumAndSignature(dst []byte) []byte {
	dst = hex.AppendEncode(append(dst, sumKey...), d.sum)
	if d.Signature != nil {
		dst = base64.StdEncoding.AppendEncode(append(dst, `","signature":"`...), d.Signature)
	}
	return append(dst, `"}}}`...)
}

// HasDigest reports whether a line has a digest. Texts cannot imitate one, because their quotes are escaped.
func HasDigest(line []byte) bool { return bytes.Contains(line, []byte(digestFieldStart)) }

// Parse reads the digest of a line without its line end.
func Parse(line []byte) (*Digest, error) {
	var e struct{ Control struct{ Digest Digest } }
	err := json.Unmarshal(line, &e)
	d, at := &e.Control.Digest, bytes.LastIndex(line, []byte(sumKey))
	if d.V > Version {
		return nil, ErrNewer
	}
	if err == nil {
		d.sum, err = hex.DecodeString(d.SHA256)
	}

	isRangeValid := 0 < d.First && d.First <= d.Last && d.Last < 1<<62 && d.Last-d.First < MaxLines
	switch {
	case err != nil:
		return nil, fmt.Errorf("the digest cannot be read: %w", err)
	case !isRangeValid || len(d.Checks) != int(d.Last-d.First+1)*CheckSize:
		return nil, errors.New("the range of the digest does not fit its checks")
	case at < 0 || len(d.sum) != sha256.Size || !bytes.Equal(line[at:], d.appendSumAndSignature(nil)):
		// nothing covers the end, so it must be exact
		return nil, errors.New("the end of the digest was changed")
	}

	d.prefix = bytes.Clone(line[:at])
	return d, nil
}

// Matches reports whether the digest was made from these hashes, and its own line is unchanged.
func (d *Digest) Matches(hashes []byte) bool {
	return bytes.Equal(d.sum, hashLinesAndPrefix(hashes, d.prefix))
}

// MatchesLineCheck reports whether a hash agrees with the check for the line seq, which must be in the digest's range.
func (d *Digest) MatchesLineCheck(seq uint64, hash []byte) bool {
	return bytes.HasPrefix(hash, d.Checks[(seq-d.First)*CheckSize:][:CheckSize])
}

// SignedBy reports whether the digest has a valid signature of this key.
func (d *Digest) SignedBy(key ed25519.PublicKey) bool {
	return ed25519.Verify(key, signedMessage(d.prefix, d.sum), d.Signature)
}
