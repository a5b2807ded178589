package transport

// RequestStripes makes a bulk stream open stripes, as it would on a long and lossy path.
func (s *Stream) RequestStripes(want int) { s.conn.(*flow).requestStripes(want) }

// Stripes returns the number of a bulk stream's stripes, and whether it spreads its outgoing and incoming
// data over them.
func (s *Stream) Stripes() (n int, sends, gets bool) {
	f := s.conn.(*flow)
	f.sending.Lock()
	defer f.sending.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.stripes) - 1, f.spread != nil, f.gather != nil
}
