package network

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

// Workers resolve host names by DNS (RFC 1035). Whichever server they query, the pilot answers the queries
// about the job's host names, such as worker-0, and forwards all other queries.

const (
	pilotName = "zorilla"

	maxQueries   = 256 // limit on a worker's unanswered forwarded queries
	queryTimeout = 10 * time.Second

	dnsHeader                = 12
	typeA, typePTR           = 1, 12
	noError, failure, noName = 0, 2, 3
)

// pilotAddr returns the address at which each worker reaches its own pilot.
func pilotAddr() netip.Addr { return netip.AddrFrom4([4]byte{198, 18, 0, 254}) }

func searchDomains() (list []string) {
	host, _ := os.Hostname()
	if _, domain, ok := strings.Cut(host, "."); ok {
		list = []string{domain}
	}
	text, _ := os.ReadFile("/etc/resolv.conf")
	for line := range strings.Lines(strings.ToLower(string(text))) {
		if f := strings.Fields(line); len(f) > 1 && (f[0] == "search" || f[0] == "domain") {
			list = f[1:]
		}
	}
	return list
}

func (w *Worker) resolve(port uint16, server netip.AddrPort, message []byte) {
	message = slices.Clone(message)
	q, ok := parseQuestion(message)
	if !ok {
		w.sendOutside(port, server, message)
		return
	}

	if reply := w.job.lookup(q); reply != nil {
		w.driver.Deliver(server, port, reply)
		return
	}
	if w.job.closed { // a query could carry data to a name server of the program's choice
		w.driver.Deliver(server, port, q.reply(noName, nil))
		return
	}

	select {
	case w.queries <- struct{}{}:
	default:
		return // drop the query; resolvers retry
	}

	go func() {
		defer func() { <-w.queries }()
		reply, err := exchange(server, message)
		if err != nil {
			reply = q.reply(failure, nil)
		}
		w.driver.Deliver(server, port, reply)
	}()
}

func exchange(server netip.AddrPort, message []byte) ([]byte, error) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(server))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(queryTimeout))
	if _, err := conn.Write(message); err != nil {
		return nil, err
	}
	reply := make([]byte, 4096)
	n, err := conn.Read(reply)
	return reply[:n], err
}

// lookup returns the reply to a DNS query about the host names or addresses in the job's private network,
// and nil for any other query.
func (j *job) lookup(q question) []byte {
	name, domain, _ := strings.Cut(q.name, ".")
	if rank, isWorker := roster.RankNamed(name); (isWorker && rank < j.size) || name == pilotName {
		switch {
		case domain != "" && (slices.Contains(j.search, domain) || slices.Contains(j.search, domain+".")):
			return q.reply(noName, nil) // the resolver then tries the bare name, which works at all sites
		case domain != "":
			return nil
		case q.kind != typeA:
			return q.reply(noError, nil)
		case isWorker:
			return q.reply(noError, roster.Addr(rank).AsSlice())
		}
		return q.reply(noError, pilotAddr().AsSlice())
	}

	reversed, ok := strings.CutSuffix(q.name, ".in-addr.arpa")
	parts := strings.Split(reversed, ".")
	slices.Reverse(parts)
	a, _ := netip.ParseAddr(strings.Join(parts, "."))
	if !ok || !roster.Private(a) {
		return nil
	}

	if rank, ok := roster.RankAt(a); ok && rank < j.size && q.kind == typePTR {
		name := roster.Name(rank)
		return q.reply(noError, append([]byte{byte(len(name))}, name+"\x00"...))
	}
	return q.reply(noName, nil)
}

type question struct {
	name string // the queried host name, in lower case
	kind uint16
	raw  []byte // the message up to the end of the question section
}

func parseQuestion(m []byte) (q question, ok bool) {
	if len(m) < dnsHeader || m[2]&0xf8 != 0 || binary.BigEndian.Uint16(m[4:]) != 1 { // a standard query with one question
		return q, false
	}
	var labels []string
	rest := m[dnsHeader:]
	for len(rest) > 0 && rest[0] != 0 {
		end := 1 + int(rest[0])
		if end > min(64, len(rest)) {
			return q, false
		}
		labels = append(labels, string(rest[1:end]))
		rest = rest[end:]
	}
	if len(rest) < 5 {
		return q, false
	}
	return question{strings.ToLower(strings.Join(labels, ".")), binary.BigEndian.Uint16(rest[1:]), m[:len(m)-len(rest)+5]}, true
}

// reply returns an authoritative reply to q. It has one record unless data is nil.
func (q question) reply(code byte, data []byte) []byte {
	m := slices.Clone(q.raw)
	m[2] = 0x84 | m[2]&1
	m[3] = 0x80 | code
	clear(m[6:dnsHeader])
	if data == nil {
		return m
	}
	m[7] = 1
	const sameName, internet, seconds = 0xc000 | dnsHeader, 1, 3600
	for _, n := range []uint16{sameName, q.kind, internet, 0, seconds, uint16(len(data))} {
		m = binary.BigEndian.AppendUint16(m, n)
	}
	return append(m, data...)
}
