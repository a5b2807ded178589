package iaas

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Money is an amount in millionths of a US dollar.
type Money int64

// Common amounts, and the largest amount that [ParseMoney] accepts.
const (
	Cent     Money = 10_000
	Dollar         = 100 * Cent
	MaxMoney       = 1_000_000 * Dollar
)

// ParseMoney reads a number of dollars above 0, such as "5" or "0.25".
func ParseMoney(text string) (Money, error) {
	dollars, err := strconv.ParseFloat(text, 64)
	m := math.Round(dollars * float64(Dollar))
	inRange := m >= 1 && m <= float64(MaxMoney)
	if err != nil || strings.Trim(text, "0123456789.") != "" || !inRange {
		return 0, hint.Errorf(fmt.Errorf("%q is not an amount of US dollars above 0 and up to a million", text), "write a plain number, such as 5 or 0.50")
	}
	return Money(m), nil
}

// Dollars returns the amount in dollars.
func (m Money) Dollars() float64 { return float64(m) / float64(Dollar) }

// String formats the amount, rounded up to cents, or to tenths of a cent if it is below a dollar.
func (m Money) String() string {
	const mill = Cent / 10
	if mills := (m + mill - 1) / mill; mills < 1000 && mills%10 != 0 {
		return fmt.Sprintf("$0.%03d", mills)
	}
	cents := (m + Cent - 1) / Cent
	return fmt.Sprintf("$%d.%02d", cents/100, cents%100)
}

// For returns the cost of the duration d at the hourly price m, rounded up.
func (m Money) For(d time.Duration) Money {
	return (m*Money((d+time.Second-1)/time.Second) + 3599) / 3600
}

// Of returns the cost of the given number of bytes at the price m per GB, rounded up.
func (m Money) Of(bytes int64) Money { return (m*Money((bytes+999_999)/1e6) + 999) / 1000 }
