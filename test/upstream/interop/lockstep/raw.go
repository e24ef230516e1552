package main

// Requests that no gRPC library sends: bytes of our own in a POST over plain HTTP/2.

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
)

// raw is one such POST: fields beside or in place of the usual ones, and any bytes for a body.
type raw struct {
	path   string
	fields [][2]string
	body   []byte
}

func rawClient() *http.Client {
	dial := func(ctx context.Context, network, address string, _ *tls.Config) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
	return &http.Client{Transport: &http2.Transport{AllowHTTP: true, DisableCompression: true, DialTLSContext: dial}}
}

// frame puts gRPC's five bytes before a message.
func frame(flag byte, message []byte) []byte {
	out := binary.BigEndian.AppendUint32([]byte{flag}, uint32(len(message)))
	return append(out, message...)
}

func (r raw) String() string {
	body := fmt.Sprintf("%x", r.body)
	if len(body) > 200 {
		body = fmt.Sprintf("%s... (%d bytes)", body[:200], len(r.body))
	}
	return fmt.Sprintf("POST %s %q %s", r.path, r.fields, body)
}

func (r raw) request(address string) *http.Request {
	req := &http.Request{Method: http.MethodPost, Host: "etcd", Header: http.Header{},
		URL: &url.URL{Scheme: "http", Host: address, Path: r.path}, ContentLength: int64(len(r.body)),
		Body: io.NopCloser(bytes.NewReader(r.body))}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	for _, f := range r.fields {
		req.Header.Set(f[0], f[1])
	}
	return req
}

func (r raw) run(s *side) *answer {
	a := &answer{}
	ctx, cancel := context.WithTimeout(s.ctx, callLimit)
	defer cancel()
	res, err := s.raw.Do(r.request(s.m.address()).WithContext(ctx))
	if err != nil {
		a.note = "no answer: " + strings.ReplaceAll(err.Error(), s.m.address(), "MEMBER")
		return a
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		a.note = "no end: " + err.Error() + " "
	}
	field := func(name string) string {
		if v := res.Header.Get(name); v != "" {
			return v
		}
		return res.Trailer.Get(name)
	}
	text, err := url.PathUnescape(field("Grpc-Message"))
	if err != nil {
		text = field("Grpc-Message")
	}
	var code int
	if _, err := fmt.Sscan(field("Grpc-Status"), &code); err != nil {
		code = int(codes.Unknown)
		a.note += "no status "
	}
	a.code, a.text = codes.Code(code), text
	a.note += fmt.Sprintf("HTTP %d %s, %d bytes", res.StatusCode, res.Header.Get("Content-Type"), len(body))
	return a
}
