package hub

import (
	"bufio"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// Limits for downloads of the pilot's binary.
const (
	maxRequestSize  = 1024 // bytes
	maxDownloads    = 64   // concurrent downloads; further clients get status 503 and retry
	requestTimeout  = 5 * time.Second
	downloadTimeout = 10 * time.Minute
)

// A programServer sends the pilot's binary to compute nodes that do not have it. Schedulers limit
// the size of job scripts, so the script cannot contain the binary.
//
// A compute node sends an HTTP/1.0 request, for which every host has a client, to the port on which
// the hub accepts pilots. The binary is not secret; the name in the request only keeps strangers
// from loading the host. The job script verifies the binary's digest, so the connection need not
// be trusted.
type programServer struct {
	path      string // path of the binary
	name      string // the URL path that a download request must have; if it is empty, all requests fail
	sendFile  func(net.Conn, *os.File) error
	downloads chan struct{} // a semaphore that enforces maxDownloads
}

func newProgramServer(cfg Config) *programServer {
	return &programServer{
		path:      cfg.Program,
		name:      cfg.Boot.Program,
		sendFile:  cfg.SendFile,
		downloads: make(chan struct{}, maxDownloads),
	}
}

func (p *programServer) serve(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(requestTimeout)) // if this fails, so does the read
	name, err := readRequest(conn)
	if err != nil {
		return err
	}
	if p.name == "" || subtle.ConstantTimeCompare([]byte(name), []byte(p.name)) == 0 {
		_, err := io.WriteString(conn, "HTTP/1.0 404 Not Found\r\n\r\n")
		return errors.Join(errors.New("the download request for the pilot's binary has the wrong name"), err)
	}
	select {
	case p.downloads <- struct{}{}:
		defer func() { <-p.downloads }()
	default:
		_, err := io.WriteString(conn, "HTTP/1.0 503 Service Unavailable\r\n\r\n")
		return err
	}
	file, err := os.Open(p.path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	_ = conn.SetDeadline(time.Now().Add(downloadTimeout)) // if this fails, so does the write
	if _, err := fmt.Fprintf(conn, "HTTP/1.0 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n", info.Size()); err != nil {
		return err
	}
	return p.sendFile(conn, file)
}

// readRequest reads a whole GET request and returns its path, without the leading slash.
func readRequest(conn io.Reader) (string, error) {
	lines := bufio.NewScanner(io.LimitReader(conn, maxRequestSize))
	name := ""
	for first := true; lines.Scan(); first = false {
		if first {
			rest, ok := strings.CutPrefix(lines.Text(), "GET /")
			if !ok {
				return "", errors.New("the client sent neither a node's handshake nor an HTTP GET request")
			}
			name, _, _ = strings.Cut(rest, " ")
		} else if lines.Text() == "" {
			return name, nil
		}
	}
	return "", errors.Join(errors.New("the HTTP request is incomplete or too long"), lines.Err())
}
