package main

// Certificates are encoded by hand, since x509.CreateCertificate refuses to make bad ones.

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	_ "crypto/sha1"
	"crypto/sha256"
	_ "crypto/sha512"
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"time"
)

func tlv(tag byte, parts ...[]byte) []byte {
	body := bytes.Join(parts, nil)
	switch n := len(body); {
	case n < 0x80:
		return append([]byte{tag, byte(n)}, body...)
	case n < 0x100:
		return append([]byte{tag, 0x81, byte(n)}, body...)
	default:
		return append([]byte{tag, 0x82, byte(n >> 8), byte(n)}, body...)
	}
}

func marshal(value any) []byte {
	der, err := asn1.Marshal(value)
	check(err)
	return der
}

func seq(parts ...[]byte) []byte     { return tlv(0x30, parts...) }
func oid(arcs ...int) []byte         { return marshal(asn1.ObjectIdentifier(arcs)) }
func text(tag byte, s string) []byte { return tlv(tag, []byte(s)) }
func bits(b []byte) []byte           { return tlv(3, []byte{0}, b) }
func date(days int) []byte           { return moment(now.AddDate(0, 0, days)) }
func moment(t time.Time) []byte      { return text(0x17, t.Format("060102150405Z")) }

func commonName(tag byte, s string) []byte { return seq(tlv(0x31, seq(oid(2, 5, 4, 3), text(tag, s)))) }

var null = []byte{5, 0}

type key struct {
	signer crypto.Signer
	info   []byte // subjectPublicKeyInfo
}

func (k *key) id() []byte {
	sum := sha256.Sum256(k.info)
	return sum[:8]
}

// makeKeys returns mostly keys that are fast. No verdict depends on their values.
func makeKeys() (keys []*key) {
	add := func(signer crypto.Signer, err error) {
		check(err)
		info, err := x509.MarshalPKIXPublicKey(signer.Public())
		check(err)
		keys = append(keys, &key{signer, info})
	}
	for i := range 8 {
		add(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i)}, ed25519.SeedSize)), nil)
		add(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	for range 3 {
		add(rsa.GenerateKey(rand.Reader, 1024))
	}
	add(ecdsa.GenerateKey(elliptic.P224(), rand.Reader))
	add(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))
	return keys
}

type extension struct {
	id       []byte
	critical bool
	value    []byte
}

// The last numbers of the standard extensions' OIDs.
const (
	subjectKeyID, keyUsage, altNames, basicConstraints, nameConstraints = 14, 15, 17, 19, 30
	crlPoints, policies, policyMappings, authorityKeyID                 = 31, 32, 33, 35
	policyConstraints, extendedKeyUsage, inhibitAnyPolicy               = 36, 37, 54
)

type cert struct {
	version             int
	serial              []byte
	subject, issuer     []byte
	notBefore, notAfter []byte
	key, signer         *key
	extensions          []extension
	hash                crypto.Hash
	pssSalt             int          // 0: not RSA-PSS
	change              func([]byte) // of the bytes that are signed, or nil
	forged              bool
}

func (c *cert) remove(number int) {
	c.extensions = slices.DeleteFunc(slices.Clone(c.extensions), func(e extension) bool {
		return bytes.Equal(e.id, oid(2, 5, 29, number))
	})
}

func (c *cert) set(number int, critical bool, value []byte) {
	c.remove(number)
	c.add(oid(2, 5, 29, number), critical, value)
}

func (c *cert) add(id []byte, critical bool, value []byte) {
	c.extensions = append(slices.Clone(c.extensions), extension{id, critical, value})
}

// For each hash: the last number of its OID with RSA, with ECDSA, and alone.
var hashNumbers = map[crypto.Hash][3]int{
	crypto.SHA1: {5, 0, 0}, crypto.SHA224: {14, 1, 4}, crypto.SHA256: {11, 2, 1},
	crypto.SHA384: {12, 3, 2}, crypto.SHA512: {13, 4, 3},
}

func (c *cert) algorithm() ([]byte, crypto.SignerOpts) {
	numbers := hashNumbers[c.hash]
	switch c.signer.signer.(type) {
	case ed25519.PrivateKey:
		return seq(oid(1, 3, 101, 112)), crypto.Hash(0)
	case *ecdsa.PrivateKey:
		if c.hash == crypto.SHA1 {
			return seq(oid(1, 2, 840, 10045, 4, 1)), c.hash
		}
		return seq(oid(1, 2, 840, 10045, 4, 3, numbers[1])), c.hash
	}
	if c.pssSalt == 0 || c.hash == crypto.SHA1 {
		return seq(oid(1, 2, 840, 113549, 1, 1, numbers[0]), null), c.hash
	}
	hash := seq(oid(2, 16, 840, 1, 101, 3, 4, 2, numbers[2]), null)
	parameters := seq(tlv(0xa0, hash), tlv(0xa1, seq(oid(1, 2, 840, 113549, 1, 1, 8), hash)),
		tlv(0xa2, marshal(c.pssSalt)))
	return seq(oid(1, 2, 840, 113549, 1, 1, 10), parameters), &rsa.PSSOptions{SaltLength: c.pssSalt, Hash: c.hash}
}

func (c *cert) encode() []byte {
	var version, extensions []byte
	if c.version > 1 {
		version = tlv(0xa0, marshal(c.version-1))
	}
	for _, e := range c.extensions {
		var critical []byte
		if e.critical {
			critical = marshal(true)
		}
		extensions = append(extensions, seq(e.id, critical, tlv(4, e.value))...)
	}
	if extensions != nil {
		extensions = tlv(0xa3, seq(extensions))
	}
	algorithm, opts := c.algorithm()
	tbs := seq(version, tlv(2, c.serial), algorithm, c.issuer, seq(c.notBefore, c.notAfter), c.subject,
		c.key.info, extensions)
	if c.change != nil {
		c.change(tbs)
	}
	signed := slices.Clone(tbs)
	if c.forged {
		signed[len(signed)-1]++
	}
	if hash := opts.HashFunc(); hash != 0 {
		state := hash.New()
		state.Write(signed)
		signed = state.Sum(nil)
	}
	signature, err := c.signer.signer.Sign(rand.Reader, signed, opts)
	check(err)
	return seq(tbs, algorithm, bits(signature))
}
