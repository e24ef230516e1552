package main

// What can be unusual or wrong about one certificate.

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"net/netip"
	"strings"
	"time"
)

var quirks = []struct {
	name  string
	apply func(*generator, *cert)
}{
	{"dates", func(g *generator, c *cert) {
		*pick(g, &c.notBefore, &c.notAfter) = pick(g, date(-3), date(3), date(0), moment(now.Add(time.Second)))
	}},
	{"form of a date", func(g *generator, c *cert) {
		c.notAfter = pick(g, text(0x18, "20600101000000Z"), text(0x18, "99991231235959Z"),
			text(0x18, "20600101000000.5Z"), text(0x18, "206001010000Z"), text(0x17, "4001010000Z"),
			text(0x17, "400101000000+0100"), text(0x17, "400101000000+0000"), text(0x17, "400231000000Z"),
			text(0x17, "500101000000Z"), text(0x17, "300601123000+0100"))
	}},
	{"version", func(g *generator, c *cert) {
		c.version = pick(g, 1, 1, 2, 4)
		if g.chance(60) {
			c.extensions = nil
		}
	}},
	{"serial number", func(g *generator, c *cert) {
		c.serial = pick(g, []byte{0}, []byte{0x80, 1}, []byte{0, 1}, bytes.Repeat([]byte{7}, 30))
	}},
	{"hash", func(g *generator, c *cert) {
		c.hash = pick(g, crypto.SHA1, crypto.SHA224, crypto.SHA384, crypto.SHA512)
	}},
	{"RSA-PSS", func(g *generator, c *cert) { c.pssSalt = pick(g, 20, 32, 32, 48) }},
	{"forged", func(g *generator, c *cert) { c.forged = true }},
	{"another signer", func(g *generator, c *cert) { c.signer = pick(g, g.keys...) }},
	{"issuer's spelling", func(g *generator, c *cert) {
		c.issuer = commonName(pick[byte](g, 12, 19), pick(g, "name 0", "name 1", "NAME 0", "name  1"))
	}},
	{"subject's strings", func(g *generator, c *cert) {
		c.subject = pick(g, seq(), commonName(19, "a_b"), commonName(19, "*.a&b"), commonName(20, "\xe9"),
			commonName(12, "\xe9"), commonName(22, "a@b"), commonName(22, "\xe9"), commonName(30, "\x00a"),
			commonName(28, "\x00\x00\x00a"), commonName(18, "1a"), commonName(12, "some.user"))
	}},
	{"key's encoding", func(g *generator, c *cert) {
		if private, ok := c.key.signer.(*ecdsa.PrivateKey); ok && private.Curve == elliptic.P256() && len(c.key.info) > 65 {
			point := c.key.info[len(c.key.info)-65:]
			compressed := append([]byte{2 | point[64]&1}, point[1:33]...)
			curve := pick(g, oid(1, 2, 840, 10045, 3, 1, 7), oid(1, 3, 132, 0, 10))
			c.key = &key{private, seq(seq(oid(1, 2, 840, 10045, 2, 1), curve), bits(pick(g, point, compressed)))}
		}
	}},
	{"basic constraints", func(g *generator, c *cert) {
		yes := marshal(true)
		c.set(basicConstraints, g.chance(50), pick(g, seq(), seq(marshal(false)), seq(marshal(0)),
			seq(yes, marshal(-1)), seq([]byte{1, 1, 1}), []byte{0x30, 0x81, 3, 1, 1, 0xff}))
	}},
	{"path length", func(g *generator, c *cert) {
		c.set(basicConstraints, true, seq(marshal(true), marshal(g.IntN(3))))
	}},
	{"lacks an extension", func(g *generator, c *cert) { c.remove(pick(g, basicConstraints, keyUsage)) }},
	{"key usage", func(g *generator, c *cert) {
		c.set(keyUsage, true, tlv(3, pick(g, []byte{7, 0x80}, []byte{2, 4}, []byte{0}, []byte{0, 0},
			[]byte{0, 0x84}, []byte{7, 0x84}, []byte{7, 0, 0x80})))
	}},
	{"extended key usage", func(g *generator, c *cert) {
		var usages []byte
		for g.chance(65) {
			usages = append(usages, pick(g, oid(1, 3, 6, 1, 5, 5, 7, 3, 1), oid(1, 3, 6, 1, 5, 5, 7, 3, 2),
				oid(2, 5, 29, 37, 0), oid(1, 3, 6, 1, 5, 5, 7, 3, 3), oid(2, 16, 840, 1, 113730, 4, 1))...)
		}
		c.set(extendedKeyUsage, g.chance(30), seq(usages))
	}},
	{"authority key ID", func(g *generator, c *cert) {
		id := tlv(0x80, pick(g, c.signer.id(), []byte("other")))
		bySerial := append(tlv(0xa1, tlv(0xa4, c.issuer)), tlv(0x82, []byte{99})...)
		c.set(authorityKeyID, g.chance(10), pick(g, seq(id), seq(id, bySerial), seq(bySerial), seq()))
	}},
	{"subject key ID", func(g *generator, c *cert) {
		c.set(subjectKeyID, g.chance(10), pick(g, text(4, "other"), text(4, ""), text(12, "bad")))
	}},
	{"other extension", func(g *generator, c *cert) {
		uri := text(0x86, "http://ca.test/")
		e := pick(g, extension{id: oid(1, 2, 3, 4), value: null},
			extension{id: oid(2, 16, 840, 1, 113730, 1, 1), value: tlv(3, []byte{6, 0x40})},
			extension{id: oid(1, 3, 6, 1, 5, 5, 7, 1, 14), value: seq(seq(oid(1, 3, 6, 1, 5, 5, 7, 21, 1)))},
			extension{id: oid(1, 3, 6, 1, 5, 5, 7, 1, 1), value: seq(seq(oid(1, 3, 6, 1, 5, 5, 7, 48, 2), uri))},
			extension{id: oid(2, 5, 29, crlPoints), value: seq(seq(tlv(0xa0, tlv(0xa0, uri))))},
			extension{id: oid(2, 5, 29, crlPoints), value: null},
			extension{id: oid(2, 5, 29, 18), value: seq(uri)})
		c.add(e.id, g.chance(40), e.value)
	}},
	{"duplicate extension", func(g *generator, c *cert) {
		if len(c.extensions) > 0 {
			e := pick(g, c.extensions...)
			c.add(e.id, e.critical, e.value)
		}
	}},
	{"names", func(g *generator, c *cert) { g.name(c, g.IntN(len(nameKinds))) }},
	{"name constraints", func(g *generator, c *cert) { g.constrain(c, g.IntN(len(nameKinds))) }},
	{"a changed byte", changeByte},
	{"a changed byte", changeByte},
}

func changeByte(g *generator, c *cert) {
	at, change := g.Uint32(), pick(g, 1, 0x20, 0x80, byte(1+g.IntN(255)))
	g.mayRefuse = true
	c.change = func(tbs []byte) { tbs[int(at>>1)%len(tbs)] ^= change }
}

// Of each kind of name, some names and some constraints. One after '!' may be refused on purpose.
var nameKinds = []struct {
	tag                byte
	names, constraints []string
}{
	{0x82, []string{"etcd.test", "a.etcd.test", "A.Etcd.TEST", "b.a.etcd.test", "*.etcd.test", "*.test",
		"xetcd.test", "other", "a.etcd.test.", "a..etcd.test", "", "a b.etcd.test", "\xe9.etcd.test"},
		[]string{"etcd.test", "etcd.test", ".etcd.test", "a.etcd.test", "ETCD.test", "test", "other", "",
			"etcd.test."}},
	{0x87, []string{"10.0.0.1", "10.1.2.3", "10.0.0.200", "127.0.0.1", "::1", "fd00::5", "!::ffff:10.0.0.1", "short"},
		[]string{"10.0.0.0/255.0.0.0", "10.0.0.0/255.255.255.128", "0.0.0.0/0.0.0.0", "::/::", "fd00::/ff00::",
			"127.0.0.1/255.255.255.255", "!10.0.0.9/255.0.0.0", "10.0.0.0/255.0.255.0", "10.0.0.0"}},
	{0x81, []string{"a@etcd.test", "A@etcd.test", "a@ETCD.test", "a@x.etcd.test", "a.b+c@other", "plain",
		"a..b@etcd.test", "@etcd.test", "a@", "a@b@etcd.test", `!"a"@etcd.test`},
		[]string{"etcd.test", ".etcd.test", "a@etcd.test", "a@Etcd.test", "other", "", "@etcd.test"}},
	{0x86, []string{"spiffe://etcd.test/ns/a", "https://u:p@a.etcd.test:1/x?y#z", "spiffe://A.ETCD.test",
		"urn:uuid:1", "https://10.0.0.1/", "https://[::1]:1/", "//other/", "/path", "a b://x", "https://a:b/",
		"https://a/%zz", "https://a..b/", "https://a b/", ":x", "!urn:100%"},
		[]string{"etcd.test", ".etcd.test", "a.etcd.test", "other", "", "10.0.0.1"}},
	{0xa4, []string{"name 1", "other"}, []string{"name 1", "other"}},
}

func (g *generator) generalName(tag byte, choices []string) []byte {
	s, odd := strings.CutPrefix(pick(g, choices...), "!")
	g.mayRefuse = g.mayRefuse || odd
	g.tell("%q", s)
	switch tag {
	case 0xa4:
		return tlv(tag, commonName(12, s))
	case 0x87:
		var value []byte
		for part := range strings.SplitSeq(s, "/") {
			address, _ := netip.ParseAddr(part) // an invalid one has no bytes
			value = append(value, address.AsSlice()...)
		}
		return tlv(tag, value)
	}
	return text(tag, s)
}

func (g *generator) name(c *cert, kind int) {
	var names []byte
	g.tell("names")
	for percent := 95; g.chance(percent); percent = 25 {
		names = append(names, g.generalName(nameKinds[kind].tag, nameKinds[kind].names)...)
		kind = pick(g, kind, g.IntN(len(nameKinds)))
	}
	c.set(altNames, g.chance(20), seq(names))
}

func (g *generator) constrain(c *cert, kind int) {
	var lists []byte
	for _, tag := range pick(g, []byte{0xa0}, []byte{0xa1}, []byte{0xa0, 0xa1}) {
		var subtrees []byte
		g.tell("subtrees %x", tag)
		for percent, k := 97, kind; g.chance(percent); percent, k = 35, pick(g, kind, g.IntN(len(nameKinds))) {
			subtrees = append(subtrees, seq(g.generalName(nameKinds[k].tag, nameKinds[k].constraints))...)
		}
		lists = append(lists, tlv(tag, subtrees)...)
	}
	c.set(nameConstraints, g.chance(60), seq(lists))
}

func (g *generator) givePolicies(c *cert) {
	a, b, anyPolicy := oid(1, 2, 3, 1), oid(1, 2, 3, 2), oid(2, 5, 29, 32, 0)
	count := func(tag byte) []byte { return tlv(tag, []byte{byte(g.IntN(3))}) }
	set := func(percent, number int, value []byte) {
		if g.chance(percent) {
			g.tell("%x: extension %d is %x", c.serial, number, value)
			c.set(number, g.chance(50), value)
		}
	}
	// A user notice may not be a PrintableString, but Go does not read it.
	notice := seq(seq(oid(1, 3, 6, 1, 5, 5, 7, 2, 2), seq(tlv(0x13, []byte("notice")))))
	set(85, policies, pick(g, seq(seq(a)), seq(seq(a, notice)), seq(seq(b)), seq(seq(a), seq(b)), seq(seq(anyPolicy))))
	set(35, policyConstraints, pick(g, seq(count(0x80)), seq(count(0x81)), seq(count(0x80), count(0x81))))
	set(30, policyMappings, pick(g, seq(seq(a, b)), seq(seq(b, a)), seq(seq(a, a), seq(a, b), seq(b, a))))
	set(25, inhibitAnyPolicy, count(2))
}
