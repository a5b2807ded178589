package server

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
)

// Limits of a request, in bytes.
const (
	maxHead = 8 << 10
	maxBody = 16 << 10
)

// The HTTP statuses that the server returns.
const (
	statusOK           = "200 OK"
	statusBad          = "400 Bad Request"
	statusUnauthorized = "401 Unauthorized"
	statusNotFound     = "404 Not Found"
	statusConflict     = "409 Conflict"
	statusGone         = "410 Gone"
	statusNoLength     = "411 Length Required"
	statusTooLarge     = "413 Content Too Large"
	statusTooMany      = "429 Too Many Requests"
)

type request struct {
	method string
	url    *url.URL
	token  string
	body   []byte
}

type response struct {
	status string
	body   []byte
}

func refusal(status, format string, args ...any) *response {
	return &response{status, jsonLine(map[string]string{"error": fmt.Sprintf(format, args...)})}
}

func writeHead(w io.Writer, status, fields string) {
	fmt.Fprintf(w, "HTTP/1.1 %s\r\n%s\r\nConnection: close\r\n\r\n", status, fields)
}

func (r *response) write(w io.Writer) error {
	out := bufio.NewWriter(w)
	fields := "Content-Type: application/json\r\nContent-Length: " + strconv.Itoa(len(r.body))
	if r.status == statusUnauthorized {
		fields += "\r\nWWW-Authenticate: Bearer"
	}
	writeHead(out, r.status, fields)
	out.Write(r.body) //nolint:errcheck // Flush returns it
	return out.Flush()
}

// readRequest reads a request, or returns the response that refuses it.
func readRequest(c io.ReadWriter) (*request, *response) {
	limited := &io.LimitedReader{R: c, N: maxHead}
	in := bufio.NewReader(limited)
	line, _ := in.ReadString('\n') // a read error is reported below
	parts := strings.Fields(line)
	if len(parts) != 3 || !strings.HasPrefix(parts[2], "HTTP/1.") {
		return nil, refusal(statusBad, "invalid request line: the pool requires HTTP/1.1")
	}
	target, err := url.ParseRequestURI(parts[1])
	if err != nil {
		return nil, refusal(statusBad, "invalid request path")
	}
	fields := map[string]string{"content-length": "0"}
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, refusal(statusBad, "the header is incomplete, or longer than %d bytes", maxHead)
		}
		if strings.TrimSpace(line) == "" {
			break
		}
		name, value, _ := strings.Cut(line, ":")
		fields[strings.ToLower(name)] = strings.TrimSpace(value)
	}
	length, err := strconv.ParseUint(fields["content-length"], 10, 64)
	switch {
	case err != nil || fields["transfer-encoding"] != "":
		return nil, refusal(statusNoLength, "the request needs a valid Content-Length and no Transfer-Encoding")
	case length > maxBody:
		return nil, refusal(statusTooLarge, "the body has %d bytes; the limit is %d", length, maxBody)
	case fields["expect"] != "":
		fmt.Fprint(c, "HTTP/1.1 100 Continue\r\n\r\n")
	}
	r := &request{method: parts[0], url: target, body: make([]byte, length)}
	if scheme, token, _ := strings.Cut(fields["authorization"], " "); strings.EqualFold(scheme, "Bearer") {
		r.token = token
	}
	limited.N = maxBody
	if _, err := io.ReadFull(in, r.body); err != nil {
		return nil, refusal(statusBad, "the body is incomplete")
	}
	return r, nil
}
