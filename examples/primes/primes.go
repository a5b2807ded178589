// Primes counts the prime numbers in one block of ten million integers. The task's number, in the variable
// ZORILLA_TASK, selects the block.
package main

import (
	"fmt"
	"log"
	"os"
	"strconv"
)

const blockSize = 10_000_000

func main() {
	block, err := strconv.Atoi(os.Getenv("ZORILLA_TASK"))
	if err != nil || block < 1 {
		log.Fatal("set ZORILLA_TASK to the number of a block, from 1")
	}

	from := (block - 1) * blockSize
	to := block * blockSize
	fmt.Printf("%d primes between %d and %d\n", count(from, to), from, to)
}

// count returns the number of primes that are at least from and less than to. It uses the sieve of Eratosthenes.
func count(from, to int) (primes int) {
	from = max(from, 2)
	composite := make([]bool, to-from)
	for d := 2; d*d < to; d++ {
		first := max(d, (from+d-1)/d) * d
		for n := first; n < to; n += d {
			composite[n-from] = true
		}
	}

	for _, is := range composite {
		if !is {
			primes++
		}
	}
	return primes
}
