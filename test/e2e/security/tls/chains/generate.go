package main

// A chain begins as a valid path. Its certificates then get quirks, and rivals that have the same
// name: renewed, cross-signed, with another key, or forming a cycle.

import (
	"crypto"
	"fmt"
	"math/rand/v2"
	"slices"
)

type chain struct {
	usage            string
	roots, presented [][]byte
	mayRefuse        bool
	story            []string
}

type generator struct {
	*rand.Rand
	*chain
	keys   []*key
	serial int
}

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) tell(format string, arguments ...any) {
	g.story = append(g.story, fmt.Sprintf(format, arguments...))
}

// issue returns a valid certificate; without an issuer it is self-signed.
func (g *generator) issue(subject []byte, k *key, issuer *cert, isCA bool) *cert {
	g.serial++
	c := &cert{version: 3, serial: []byte{1, byte(g.serial)}, subject: subject, key: k,
		notBefore: date(-9), notAfter: date(9), hash: crypto.SHA256}
	if issuer == nil {
		issuer = c
	}
	c.issuer, c.signer = issuer.subject, issuer.key
	if isCA {
		c.set(basicConstraints, true, seq(marshal(true)))
		c.set(keyUsage, true, tlv(3, []byte{1, 6}))
	}
	if g.chance(60) {
		c.set(subjectKeyID, false, tlv(4, k.id()))
	}
	if g.chance(50) {
		c.set(authorityKeyID, false, seq(tlv(0x80, issuer.key.id())))
	}
	return c
}

func (g *generator) spoil(c *cert, role string, percent int) {
	for ; g.chance(percent); percent /= 2 {
		q := pick(g, quirks...)
		g.tell("%s: %s", role, q.name)
		q.apply(g, c)
	}
}

// path returns the root first.
func (g *generator) path() (path []*cert) {
	var issuer *cert
	length := pick(g, 1, 2, 2, 2, 3, 3, 3, 4, 4, 6)
	for i := range length {
		subject, k := commonName(12, fmt.Sprint("name ", i)), pick(g, g.keys...)
		if i > 0 && g.chance(15) {
			subject = pick(g, path...).subject
			g.tell("%d: the name of an ancestor", i)
		}
		issuer = g.issue(subject, k, issuer, i < length-1 || g.chance(10))
		path = append(path, issuer)
	}
	return path
}

// theme gives a whole path what has an effect only in several certificates together. It returns
// the chance of a further quirk, which would often hide that effect.
func (g *generator) theme(path []*cert) (percent int) {
	switch g.IntN(8) {
	case 0, 1:
		kind := g.IntN(len(nameKinds))
		g.constrain(path[g.IntN(max(len(path)-1, 1))], kind)
		g.name(path[len(path)-1], kind)
	case 2, 3:
		for _, c := range path {
			g.givePolicies(c)
		}
	default:
		return 35
	}
	return 5
}

func (g *generator) rival(path []*cert, at int) *cert {
	c := path[at]
	subject, k, issuer := c.subject, c.key, path[max(at-1, 0)]
	kind := pick(g, "renewed", "renewed", "other key", "cross-signed", "self-signed", "cycle")
	switch kind {
	case "other key":
		k = pick(g, g.keys...)
	case "cross-signed":
		issuer = &cert{subject: commonName(12, "stranger"), key: pick(g, g.keys...)}
	case "self-signed":
		issuer = nil
	case "cycle":
		issuer = pick(g, path[at:]...)
	}
	g.tell("rival of %d: %s", at, kind)
	rival := g.issue(subject, k, issuer, true)
	g.spoil(rival, "rival", 50)
	return rival
}

// flood adds about as many useless candidates as the search may try.
func (g *generator) flood(path []*cert) {
	like, list := pick(g, path...), pick(g, &g.roots, &g.presented)
	count := 90 + g.IntN(14)
	g.tell("flood of %d", count)
	for range count {
		c := g.issue(like.subject, g.keys[0], nil, true)
		c.set(subjectKeyID, false, tlv(4, like.key.id()))
		*list = append(*list, c.encode())
	}
}

func (g *generator) place(der []byte, trustedPercent, presentedPercent int) {
	for _, to := range []struct {
		list    *[][]byte
		percent int
	}{{&g.roots, trustedPercent}, {&g.presented, presentedPercent}} {
		for percent := to.percent; g.chance(percent); percent = 5 {
			*to.list = append(*to.list, der)
		}
	}
}

func generate(r *rand.Rand, keys []*key) *chain {
	g := &generator{Rand: r, chain: &chain{}, keys: keys}
	g.usage = pick(g, "client", "server")
	path := g.path()
	percent := g.theme(path)
	for i, c := range path {
		g.spoil(c, fmt.Sprint(i, " of ", len(path)), percent)
	}
	leaf := path[len(path)-1].encode()
	if len(path) == 1 || g.chance(3) {
		g.place(leaf, 80, 10)
	}
	for i, c := range path[:len(path)-1] {
		if i == 0 {
			g.place(c.encode(), 92, 25)
		} else {
			g.place(c.encode(), 12, 92)
		}
	}
	for g.chance(50) {
		g.place(g.rival(path, g.IntN(len(path))).encode(), 40, 60)
	}
	if g.IntN(150) == 0 {
		g.flood(path)
	}
	for _, list := range [][][]byte{g.roots, g.presented} {
		g.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	}
	g.presented = slices.Insert(g.presented, 0, leaf)
	return g.chain
}
