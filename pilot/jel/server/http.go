package server

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// Limits of a request, in bytes.
const (
	maxHead = 8 << 10
	maxBody = 16 << 10
)

// A request is an HTTP request whose body has been read.
type request struct {
	*http.Request
	token string
	body  []byte
}

type response struct {
	status int
	body   []byte
}

func refusal(status int, format string, args ...any) *response {
	return &response{status, jsonLine(map[string]string{"error": fmt.Sprintf(format, args...)})}
}

// newResponse returns an HTTP response whose body ends with the connection.
func newResponse(status int, contentType string) http.Response {
	header := http.Header{"Content-Type": {contentType}}
	if status == http.StatusUnauthorized {
		header.Set("WWW-Authenticate", "Bearer")
	}
	return http.Response{StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Header: header, ContentLength: -1, Close: true}
}

func (r *response) write(w io.Writer) error {
	full := newResponse(r.status, "application/json")
	full.Body = io.NopCloser(bytes.NewReader(r.body))
	full.ContentLength = int64(len(r.body))
	out := bufio.NewWriter(w)
	full.Write(out) //nolint:errcheck // Flush returns it
	return out.Flush()
}

// readRequest reads a request, or returns the response that refuses it.
func readRequest(c io.ReadWriter) (*request, *response) {
	limited := &io.LimitedReader{R: c, N: maxHead}
	head, err := http.ReadRequest(bufio.NewReader(limited))
	if err != nil {
		return nil, refusal(http.StatusBadRequest, "the header is not valid HTTP/1.1, or longer than %d bytes: %.100s", maxHead, err)
	}
	r := &request{Request: head}
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		r.token = token
	}

	if r.Header.Get("Expect") != "" {
		fmt.Fprint(c, "HTTP/1.1 100 Continue\r\n\r\n")
	}
	limited.N = 2 * maxBody // leaves room for the sizes of chunks
	r.body, err = io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	switch {
	case len(r.body) > maxBody:
		return nil, refusal(http.StatusRequestEntityTooLarge, "the body is longer than %d bytes", maxBody)
	case err != nil:
		return nil, refusal(http.StatusBadRequest, "the body is incomplete")
	}
	return r, nil
}
