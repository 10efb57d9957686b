package frames

import (
	"encoding/binary"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/apiversions"
)

// ReadVersions reads the response to an ApiVersions request of the given version. The Version of the result says which
// version the response has.
func ReadVersions(body []byte, version int16) (*kmsg.ApiVersionsResponse, error) {
	resp := kmsg.NewPtrApiVersionsResponse()
	if len(body) >= 2 && int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code {
		version = 0 // a broker that does not know the requested version responds in version 0
	}
	return resp, decodeStrictly(resp, min(version, resp.MaxVersion()), body)
}

// ClampVersions limits the versions that an ApiVersions response offers. For each key, offer gets the highest version
// in the response and returns the highest version to offer. It returns the new frame, or nil if nothing changes. resp
// was read from the body of frame, which begins at bodyOffset.
func ClampVersions(
	frame []byte,
	bodyOffset int,
	resp *kmsg.ApiVersionsResponse,
	offer func(key, highest int16) int16,
) []byte {
	if !clampAPIVersions(resp, offer) {
		return nil
	}
	return setSizePrefix(resp.AppendTo(append(make([]byte, 0, len(frame)), frame[:bodyOffset]...)))
}

// clampAPIVersions limits the versions in resp, leaves out each API that then has none, and reports whether anything
// has changed.
func clampAPIVersions(resp *kmsg.ApiVersionsResponse, offer func(key, highest int16) int16) (changed bool) {
	var kept []kmsg.ApiVersionsResponseApiKey
	for _, k := range resp.ApiKeys {
		if highest := offer(k.ApiKey, k.MaxVersion); highest != k.MaxVersion {
			k.MaxVersion = highest
			changed = true
		}
		if apiversions.HasNoVersions(k) {
			changed = true
			continue
		}
		kept = append(kept, k)
	}

	resp.ApiKeys = kept
	return changed
}

// VersionsServed reports whether the body of an ApiVersions response has no error. The code comes first in every
// version.
func VersionsServed(body []byte) bool { return len(body) >= 2 && binary.BigEndian.Uint16(body) == 0 }

// RequiresRebootstrap reports whether an ApiVersions response says that the client has meant another broker or cluster.
func RequiresRebootstrap(body []byte) bool {
	return len(body) >= 2 && int16(binary.BigEndian.Uint16(body)) == kerr.RebootstrapRequired.Code
}

// ClampNewerVersions is ClampVersions for a version that ReadVersions cannot read. Every version so far begins with the
// error code and the list of keys, so only that list is read, and the rest stays as it is. It also returns the broker's
// list. ok is false unless the list looks like a broker's: no key and no lowest version is negative, and it offers
// ApiVersions itself.
func ClampNewerVersions(
	frame []byte,
	bodyOffset int,
	offer func(key, highest int16) int16,
) (keys []kmsg.ApiVersionsResponseApiKey, rewritten []byte, ok bool) {
	s := scanner{buf: frame, pos: bodyOffset}
	s.readInt16() // error code
	s.forEachElement(func() { s.skipBytes(3 * 2) })

	if s.err != nil {
		return nil, nil, false
	}

	// With the end of a known version, kmsg can read and write the list.
	const known = 3
	const knownEnd = "\x00\x00\x00\x00\x00" // no throttle time, no tags
	resp := kmsg.NewPtrApiVersionsResponse()
	if decodeStrictly(resp, known, append(slices.Clone(frame[bodyOffset:s.pos]), knownEnd...)) != nil {
		return nil, nil, false
	}

	keys = resp.ApiKeys
	nonsense := slices.ContainsFunc(keys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey < 0 || k.MinVersion < 0
	})
	listsItself := slices.ContainsFunc(apiversions.Usable(keys), func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == codec.KeyApiVersions
	})
	if nonsense || !listsItself {
		return nil, nil, false
	}
	if !clampAPIVersions(resp, offer) {
		return keys, nil, true
	}

	rewritten = resp.AppendTo(slices.Clone(frame[:bodyOffset]))
	rewritten = append(rewritten[:len(rewritten)-len(knownEnd)], frame[s.pos:]...)
	return keys, setSizePrefix(rewritten), true
}

// softwareText is what brokers accept as the name and the version of a client's software.
var softwareText = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?$`)

// ClientSoftware reads the name and the version of the client's software from the body of an ApiVersions request. They
// are the first two fields since version 3. In a version that is not known, they must look as brokers demand today.
func ClientSoftware(body []byte, apiVersion int16) (name, version string, ok bool) {
	m := kmsg.NewPtrApiVersionsRequest()
	if apiVersion < 3 {
		return "", "", false
	}
	if apiVersion <= m.MaxVersion() {
		m.SetVersion(apiVersion)
		err := m.ReadFrom(body)
		return m.ClientSoftwareName, m.ClientSoftwareVersion, err == nil
	}

	s := scanner{buf: body}
	name = string(s.readCompactString())
	version = string(s.readCompactString())
	return name, version, s.err == nil && softwareText.MatchString(name) && softwareText.MatchString(version)
}
