// Command chains generates certificate chains from a seed, and compares the verdicts of crypto/x509
// with those of the program in its argument, which is built from verdicts.c.
//
// Accepting a chain that Go refuses always fails. Refusing one that Go accepts fails too, unless the
// chain has a random change of a byte or one of the forms that we refuse on purpose.
package main

import (
	"bufio"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"time"
)

const shownMax = 10

var now = time.Date(2030, 6, 1, 12, 0, 0, 500, time.UTC)

// goVerdict does what crypto/tls does with the certificates of the other side.
func goVerdict(c *chain) error {
	opts := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	if c.usage == "client" {
		opts.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	for _, der := range c.roots {
		if root, err := x509.ParseCertificate(der); err == nil {
			opts.Roots.AddCert(root)
		}
	}
	var leaf *x509.Certificate
	for i, der := range c.presented {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		if i == 0 {
			leaf = cert
		} else {
			opts.Intermediates.AddCert(cert)
		}
	}
	_, err := leaf.Verify(opts)
	return err
}

func request(c *chain) string {
	var line strings.Builder
	fmt.Fprintf(&line, "%s %d", c.usage, now.Unix())
	for _, list := range [][][]byte{c.roots, c.presented} {
		line.WriteByte(' ')
		for _, der := range list {
			fmt.Fprintf(&line, "%x,", der)
		}
	}
	return line.String() + "\n"
}

func start(program string) (io.WriteCloser, *bufio.Scanner, *exec.Cmd) {
	child := exec.Command(program)
	child.Stderr = os.Stderr
	in, err := child.StdinPipe()
	check(err)
	out, err := child.StdoutPipe()
	check(err)
	check(child.Start())
	return in, bufio.NewScanner(out), child
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func classify(c *chain, theirs error, ours string) string {
	switch accepted := ours == "accepted"; {
	case accepted && theirs == nil:
		return "both accept"
	case accepted:
		return "WRONGLY ACCEPTED"
	case theirs != nil:
		return "both refuse"
	case c.mayRefuse:
		return "refused on purpose"
	}
	return "WRONGLY REFUSED"
}

func main() {
	seed := flag.Uint64("seed", 1, "the seed")
	first := flag.Uint64("first", 0, "the number of the first chain")
	count := flag.Uint64("count", 10000, "how many chains")
	flag.Parse()
	in, out, child := start(flag.Arg(0))
	keys, counts := makeKeys(), map[string]int{}
	for number := *first; number < *first+*count; number++ {
		c := generate(rand.New(rand.NewPCG(*seed, number)), keys)
		_, err := io.WriteString(in, request(c))
		check(err)
		theirs := goVerdict(c)
		if !out.Scan() {
			log.Fatalf("no verdict for chain %d", number)
		}
		class := classify(c, theirs, out.Text())
		counts[class]++
		if strings.HasPrefix(class, "WRONGLY") && counts[class] <= shownMax {
			log.Printf("%s: -seed %d -first %d -count 1\n  Go: %v\n  we: %s\n  %s", class, *seed, number,
				theirs, out.Text(), strings.Join(c.story, "; "))
		}
	}
	check(in.Close())
	check(child.Wait())
	check(json.NewEncoder(os.Stdout).Encode(counts))
}
