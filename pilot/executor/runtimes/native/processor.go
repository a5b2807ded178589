package native

import (
	"bufio"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// instructionSet matches the processor features that add instructions which compilers generate, on x86-64 and
// on ARM.
var instructionSet = lazyregexp.New(`^(pni|ssse3|sse4.*|popcnt|cx16|lahf_lm|avx.*|amx_.*|fma4?|f16c|bmi[12]|abm|movbe|adx|aes|vaes|v?pclmulqdq|gfni|sha_ni|xop|tbm|atomics|asimd.+|sve.*|sme.*|fphp|bf16|i8mm|i?lrcpc|crc32|sha[23])$`)

// Features returns the instruction set extensions of this machine's processor. It returns nil if they are
// unknown, as on systems other than Linux.
func Features() []string {
	f, err := os.Open("/proc/cpuinfo")
	if err != nil {
		return nil
	}
	defer f.Close()
	return readFeatures(f)
}

// readFeatures returns the instruction set extensions of the first processor in /proc/cpuinfo.
func readFeatures(cpuinfo io.Reader) []string {
	for lines := bufio.NewScanner(cpuinfo); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), ":")
		key = strings.TrimSpace(key)
		if key == "flags" || key == "Features" {
			return slices.DeleteFunc(strings.Fields(value), func(name string) bool { return !instructionSet.MatchString(name) })
		}
	}
	return nil
}

// levels lists the features that each x86-64 level adds to the previous one.
var levels = [...]string{
	2: "cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3 ",
	3: "avx avx2 bmi1 bmi2 f16c fma abm movbe ",
	4: "avx512f avx512bw avx512cd avx512dq avx512vl ",
}

// featuresOfLevel returns the features that an x86-64 level requires.
func featuresOfLevel(level uint8) []string {
	return strings.Fields(strings.Join(levels[:min(int(level)+1, len(levels))], ""))
}

// MissingFeatures returns the features in wanted that are not in has. It returns nil if has is nil, which
// means unknown.
func MissingFeatures(wanted, has []string) []string {
	if has == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return slices.Contains(has, name) })
}
