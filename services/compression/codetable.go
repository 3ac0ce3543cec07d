package compression

import "math/bits"

// The predefined tables of RFC 8878, section 3.1.1.3.2, for the three numbers of a match.
var (
	literalsTable = newCodeTable(6,
		[]int8{4, 3, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 2, 1, 1, 1, 1, 1, -1, -1, -1, -1},
		[]uint8{1, 1, 1, 1, 2, 2, 3, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16})
	lengthTable = newCodeTable(6,
		[]int8{
			1, 4, 3, 2, 2, 2, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1,
			1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, -1, -1, -1, -1, -1, -1, -1,
		},
		[]uint8{1, 1, 1, 1, 2, 2, 3, 3, 4, 4, 5, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16})
	offsetTable = newCodeTable(5,
		[]int8{1, 1, 1, 1, 1, 1, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, -1, -1, -1, -1, -1}, nil)
)

const (
	codesMax  = 64
	statesMax = 64
	// From smallNumbers on, the numbers of a code are those with the same highest bit.
	smallNumbers = 128
)

// codeTable encodes one kind of number. A number is a code, which stands for a range, and extra bits for its place in
// that range. The decoder is a state machine: each state stands for a code, and says how many bits select the next state.
type codeTable struct {
	// first is the lowest number of each code, and extraBits the size of its range in bits.
	first     [codesMax]uint32
	extraBits [codesMax]uint8
	// smallCodes holds the code of each small number, and lastCode is that of the numbers with 17 bits.
	smallCodes [smallNumbers]uint8
	lastCode   uint8

	stateBits uint8
	// before holds, for a code and a next state, the state of that code which can lead there.
	before [codesMax][statesMax]uint8
	// nextBits holds how many bits the decoder reads in each state. They are the lowest bits of the next state.
	nextBits [statesMax]uint8
}

// newCodeTable builds a table from the number of states that each code has, where -1 is one state for a rare code.
// extraBits describes the last codes; the others stand for one number each.
func newCodeTable(stateBits uint8, shares []int8, extraBits []uint8) *codeTable {
	t := &codeTable{stateBits: stateBits, lastCode: uint8(len(shares) - 1)}
	copy(t.extraBits[len(shares)-len(extraBits):], extraBits)
	for code, number := 0, uint32(0); code < len(shares); code++ {
		t.first[code] = number
		for end := number + 1<<t.extraBits[code]; number < end && number < smallNumbers; number++ {
			t.smallCodes[number] = uint8(code)
		}
		number = t.first[code] + 1<<t.extraBits[code]
	}
	states := 1 << stateBits
	seen := make([]int, len(shares))
	for state, code := range spread(states, shares) {
		rank := max(int(shares[code]), 1) + seen[code]
		seen[code]++
		count := int(stateBits) + 1 - bits.Len(uint(rank))
		t.nextBits[state] = uint8(count)
		for next := range 1 << count {
			t.before[code][rank<<count-states+next] = uint8(state)
		}
	}
	return t
}

// spread returns the code of each state, as section 4.1.1 of the RFC assigns them.
func spread(states int, shares []int8) []int {
	codes, rareFrom := make([]int, states), states
	for code, share := range shares {
		if share < 0 {
			rareFrom--
			codes[rareFrom] = code
		}
	}
	state, step := 0, states/2+states/8+3
	for code, share := range shares {
		for range share {
			codes[state] = code
			for state = (state + step) % states; state >= rareFrom; {
				state = (state + step) % states
			}
		}
	}
	return codes
}

// code returns the code of a number of at most 17 bits.
func (t *codeTable) code(number uint32) uint8 {
	if number < smallNumbers {
		return t.smallCodes[number]
	}
	return t.lastCode - uint8(17-bits.Len32(number))
}

// step writes the bits that take the decoder from a state of code to the state next, and returns that state of code.
func (t *codeTable) step(w *bitWriter, code, next uint8) uint8 {
	state := t.before[code%codesMax][next%statesMax]
	w.add(uint32(next), t.nextBits[state%statesMax])
	return state
}
