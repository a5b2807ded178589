// Package terminaltest lets tests act as the user of a pseudo terminal, on Linux.
package terminaltest
