package iaas_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func TestMoney(t *testing.T) {
	for text, want := range map[string]string{"5": "$5.00", "0.5": "$0.50", "0.0775": "$0.078", "1.001": "$1.01", "0.9999": "$1.00"} {
		if m, err := iaas.ParseMoney(text); err != nil || m.String() != want {
			t.Errorf("%q: got %v, %v; want %s", text, m, err, want)
		}
	}
	for _, text := range []string{"", " ", "0", "-1", "NaN", "inf", "1e3", "0x10", "1_0", "5,50", "$5", "0.0000001", "1000001"} {
		if m, err := iaas.ParseMoney(text); err == nil {
			t.Errorf("ParseMoney(%q) = %v, want an error", text, m)
		}
	}
	a := iaas.Money(1).For(time.Millisecond)
	b := iaas.Money(1).Of(1)
	if a != 1 || b != 1 {
		t.Errorf("the smallest duration and traffic cost %d and %d, want both rounded up to 1", a, b)
	}
}

func TestOrderValidate(t *testing.T) {
	o := iaas.Order{Tags: iaas.Tags{Run: "r", Order: 1}, Count: 1, Types: []string{"t"}, Subnets: []string{"s"}, Firewall: "f", UserData: make([]byte, iaas.MaxUserData)}
	if o.Validate() == nil {
		t.Error("an order without an expiry was accepted")
	}
	if o.Expires = time.Now(); o.Validate() != nil {
		t.Error(o.Validate())
	}
	o.UserData = append(o.UserData, 0)
	if err := o.Validate(); err == nil || !strings.Contains(err.Error(), "16385") {
		t.Errorf("user-data too large: got %v", err)
	}
}
