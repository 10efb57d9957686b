package certs

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"
)

// The library reads only two layouts: trusted certificates, or one key with certificates, all under one password with a
// MAC. Java reads any mix. So this file takes a store apart, and lets the library decrypt each part in a layout that it
// knows. RFC 7292 has the structures.

var (
	oidData           = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1}
	oidKeyBag         = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 1}
	oidShroudedKeyBag = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 2}
	oidCertBag        = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 3}
	oidSHA256         = asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1}
)

// typedValue is a ContentInfo, or a SafeBag without its attributes.
type typedValue struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue // with its explicit tag
}

// storeParts has the entries of a store, except secret keys.
type storeParts struct{ keyBags, certBags, encryptedSafes []typedValue }

// readPKCS12 returns the certificates of a store, and its private keys unless it serves as a trust store.
func (s Secrets) readPKCS12(data []byte, isTrustStore bool) (keys []any, all []*x509.Certificate, err error) {
	if trusted, err := pkcs12.DecodeTrustStore(data, s.StorePassword); err == nil {
		return nil, trusted, nil
	}
	key, first, others, err := pkcs12.DecodeChain(data, s.StorePassword)
	if err == nil {
		return []any{key}, slices.Insert(others, 0, first), nil
	}

	skipsMAC := isTrustStore && s.StorePassword == "" // as Java does
	if errors.Is(err, pkcs12.ErrIncorrectPassword) && !skipsMAC {
		return nil, nil, errStorePassword
	}
	if _, unsupported := errors.AsType[pkcs12.NotImplementedError](err); unsupported { // the MAC may be unverified
		return nil, nil, err
	}
	return s.decryptPKCS12Parts(data, isTrustStore)
}

func (s Secrets) decryptPKCS12Parts(data []byte, isTrustStore bool) (keys []any, all []*x509.Certificate, err error) {
	parts, err := splitPKCS12(data)
	if err != nil {
		return nil, nil, fmt.Errorf("the PKCS #12 store is damaged, or not in DER: %w", err)
	}

	filler, err := placeholderStoreParts()
	if err != nil {
		return nil, nil, err
	}

	safes := parts.encryptedSafes
	if parts.certBags != nil {
		safes = append(safes, wrapAsDataContent(parts.certBags))
	}

	for _, safe := range safes {
		store := joinPKCS12(s.StorePassword, safe, wrapAsDataContent(filler.keyBags))
		_, first, others, err := pkcs12.DecodeChain(store, s.StorePassword)
		if errors.Is(err, pkcs12.ErrDecryption) || (err != nil && s.StorePassword == "") {
			err = errStorePassword
		}
		if err != nil {
			return nil, nil, err
		}
		all = append(append(all, first), others...)
	}

	if isTrustStore {
		return nil, all, nil
	}

	password := cmp.Or(s.KeyPassword, s.StorePassword)
	for _, bag := range parts.keyBags {
		store := joinPKCS12(password, wrapAsDataContent([]typedValue{bag}), wrapAsDataContent(filler.certBags))
		key, _, _, err := pkcs12.DecodeChain(store, password)
		if err != nil {
			return nil, nil, fmt.Errorf("%w, or its type is not supported", errKeyPassword)
		}
		keys = append(keys, key)
	}
	return keys, all, nil
}

func splitPKCS12(data []byte) (parts storeParts, err error) {
	var store struct {
		Version int
		Content typedValue
	}
	if _, err := asn1.Unmarshal(data, &store); err != nil {
		return parts, err
	}

	safes, err := store.Content.unwrapDataContent()
	if err != nil {
		return parts, err
	}

	for _, safe := range safes {
		if !safe.Type.Equal(oidData) {
			parts.encryptedSafes = append(parts.encryptedSafes, safe)
			continue
		}

		bags, err := safe.unwrapDataContent()
		if err != nil {
			return parts, err
		}

		for _, bag := range bags {
			switch {
			case bag.Type.Equal(oidCertBag):
				parts.certBags = append(parts.certBags, bag)
			case bag.Type.Equal(oidKeyBag), bag.Type.Equal(oidShroudedKeyBag):
				parts.keyBags = append(parts.keyBags, bag)
			}
		}
	}

	return parts, nil
}

// unwrapDataContent is the reverse of wrapAsDataContent.
func (v typedValue) unwrapDataContent() (all []typedValue, err error) {
	var sequence []byte
	if _, err := asn1.Unmarshal(v.Value.Bytes, &sequence); err != nil {
		return nil, err
	}
	_, err = asn1.Unmarshal(sequence, &all)
	return all, err
}

func wrapAsDataContent(elements []typedValue) typedValue {
	octets := marshalDER(marshalDER(elements))
	return typedValue{Type: oidData, Value: asn1.RawValue{
		Class:      asn1.ClassContextSpecific,
		IsCompound: true,
		Bytes:      octets,
	}}
}

func marshalDER(value any) []byte {
	der, _ := asn1.Marshal(value) // after a failure, the library refuses the store
	return der
}

// joinPKCS12 returns a store for the library alone. Its MAC protects nothing: it has no salt, and one iteration.
func joinPKCS12(password string, safes ...typedValue) []byte {
	const macKeyID, block = 3, sha256.BlockSize
	encoded := encodeUTF16BE(password + "\x00")
	wholeBlocks := bytes.Repeat(encoded, block)[:(len(encoded)+block-1)/block*block]
	key := sha256.Sum256(slices.Concat(bytes.Repeat([]byte{macKeyID}, block), wholeBlocks))
	mac := hmac.New(sha256.New, key[:])
	mac.Write(marshalDER(safes))

	digest := []any{pkix.AlgorithmIdentifier{Algorithm: oidSHA256}, mac.Sum(nil)}
	const version = 3
	return marshalDER([]any{version, wrapAsDataContent(safes), []any{digest, []byte{}}})
}

// placeholderStoreParts has a key and a certificate that complete a layout. Neither is ever returned to a caller of
// readPKCS12.
func placeholderStoreParts() (storeParts, error) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := new(x509.Certificate)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return storeParts{}, err
	}
	store, err := pkcs12.Passwordless.Encode(key, &x509.Certificate{Raw: der}, nil, "")
	if err != nil {
		return storeParts{}, err
	}
	return splitPKCS12(store)
}
