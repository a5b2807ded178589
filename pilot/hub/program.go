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

// A ProgramServer sends the pilot's binary to compute nodes that do not have it. Schedulers limit
// the size of job scripts, so the script cannot contain the binary.
//
// A compute node sends an HTTP/1.0 request, for which every host has a client, to the port on which
// the hub accepts pilots. The binary is not secret; the name in the request only keeps strangers
// from loading the host. The job script verifies the binary's digest, so the connection need not
// be trusted.
//
// The path of a request is /NAME/PLATFORM.
type ProgramServer struct {
	name      string
	open      OpenProgram
	sendFile  func(net.Conn, io.Reader) error
	downloads chan struct{} // a semaphore that enforces maxDownloads
}

// OpenProgram opens the pilot's binary for a platform such as "linux/amd64". The platform comes from the
// network and is not validated.
type OpenProgram func(platform string) (content io.ReadCloser, size int64, err error)

// openFile returns an [OpenProgram] that opens the file at path for every platform.
func openFile(path string) OpenProgram {
	return func(string) (io.ReadCloser, int64, error) {
		info, err := os.Stat(path)
		if err != nil {
			return nil, 0, err
		}
		file, err := os.Open(path)
		return file, info.Size(), err
	}
}

// NewProgramServer returns a server that answers only requests with the given name. If the name is empty,
// all requests fail. For sendFile, see [Config].SendFile.
func NewProgramServer(name string, open OpenProgram, sendFile func(net.Conn, io.Reader) error) *ProgramServer {
	return &ProgramServer{
		name:      name,
		open:      open,
		sendFile:  sendFile,
		downloads: make(chan struct{}, maxDownloads),
	}
}

// Serve answers one request.
func (p *ProgramServer) Serve(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(requestTimeout)) // if this fails, so does the read
	path, err := readRequest(conn)
	if err != nil {
		return err
	}

	name, platform, _ := strings.Cut(path, "/")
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

	file, size, err := p.open(platform)
	if err != nil {
		return err
	}
	defer file.Close()

	_ = conn.SetDeadline(time.Now().Add(downloadTimeout)) // if this fails, so does the write
	if _, err := fmt.Fprintf(conn, "HTTP/1.0 200 OK\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n", size); err != nil {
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
