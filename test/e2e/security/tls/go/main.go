// Command probe fetches a URL with Go's TLS and HTTP/2 client. It exits with 0 if the status is 200.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"io"
	"log"
	"net/http"
	"os"
	"time"
)

func configure(caFile, certFile, keyFile string) (*tls.Config, error) {
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	if certFile == "" {
		return config, nil
	}
	// The certificate is sent even if the server does not list its CA.
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &pair, nil
	}
	return config, err
}

func main() {
	ca := flag.String("ca", "", "trusted certificates")
	cert := flag.String("cert", "", "client certificate")
	key := flag.String("key", "", "its private key")
	flag.Parse()
	config, err := configure(*ca, *cert, *key)
	if err != nil {
		log.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Get(flag.Arg(0))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := io.Copy(os.Stdout, response.Body); err != nil || response.StatusCode != 200 {
		log.Fatal(response.Status, err)
	}
}
