// Package mux carries many streams over one connection. It wraps hashicorp/yamux and adds:
//
//   - a reset that the other end can distinguish from an orderly close,
//   - one write to the connection for each frame,
//   - the time since the last byte arrived, for the detection of dead connections,
//   - a pacer that limits the bulk data in the queues of a slow path, so that control
//     messages on the same connection are not delayed.
//
// # Why not libp2p/go-yamux
//
// The reset depends on the internals of yamux 0.1.2 (see [Stream.Reset]). The fork
// github.com/libp2p/go-yamux has Reset and CloseWrite and the same licence. A port to its
// version 5.1.0 was less than half as long, and had the same throughput within the noise of
// BenchmarkStream. It was rejected for these reasons:
//
//   - It loses the last bytes of a connection. Write returns before the frame is sent, and
//     the end of the connection discards data that has arrived but is still unread. A node's
//     last message is such data. TestLastBytesSurviveTheConnection failed in 20 of 20 runs.
//   - It stores each frame in a separate buffer, so the window does not bound its memory. In
//     TestTinyFramesCostLittleMemory a hostile peer makes it use 27 times the size of the
//     payload; hashicorp/yamux uses 1.1 times.
//   - It has only one ping in flight, and sends it ahead of queued data. The pacer needs
//     several pings, each of which proves that the data before it has arrived.
//
// Working around these would again mean patching the library from outside.
package mux
