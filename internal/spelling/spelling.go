// Package spelling suggests the closest match for a mistyped command, configuration key or
// environment variable. Its only function is pure, and the caller supplies the candidates.
package spelling

// Nearest returns the name that is closest to a mistyped one, or "". Up to a third of the longer
// name may differ, because beyond that a suggestion is more often noise than help. If several names
// are equally close, it returns the first.
func Nearest(typed string, names []string) string {
	best, bestDistance := "", 0
	for _, name := range names {
		longer := max(len(typed), len(name))
		if longer-min(len(typed), len(name)) > (longer+2)/3 {
			continue // the lengths differ too much; this also bounds the work for a very long input
		}
		d := distance(typed, name)
		if d > (longer+2)/3 {
			continue
		}
		if best == "" || d < bestDistance {
			best, bestDistance = name, d
		}
	}
	return best
}

// distance returns the Levenshtein distance between a and b, in bytes.
func distance(a, b string) int {
	row := make([]int, len(b)+1) // row[j] is the distance of a[:i] and b[:j]
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		diagonal := row[0]
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replace := diagonal
			if a[i-1] != b[j-1] {
				replace++
			}
			diagonal = row[j]
			row[j] = min(replace, row[j]+1, row[j-1]+1)
		}
	}
	return row[len(b)]
}
