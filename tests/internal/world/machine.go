package world

import (
	"math/rand/v2"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Domain ends the DNS name of every machine.
const Domain = ".holdfast.test"

// SyncDefault is the least time that a sync takes on a healthy disk. The most is twice as long.
const SyncDefault = 300 * time.Microsecond

// DiskBytes is the size that every disk reports. A member sizes its log files by it, and reads all of the
// last one at each start.
const DiskBytes = 256 << 20

// tickStep is how much later each machine ticks than the one before it. It is the golden section of Raft's default
// tick, so any number of machines are spread evenly over that tick. Members that ticked together would split the
// vote in every tenth election.
const tickStep = 61803 * time.Microsecond

// Machine is a simulated host. It outlives its processes.
type Machine struct {
	world *World
	name  string
	ip    netip.Addr
	// tickOffset is the TickOffset of its processes.
	tickOffset time.Duration
	// skew and sync are durations.
	skew, sync atomic.Int64
	freeBytes  atomic.Int64
	diskHangs  atomic.Bool
}

// Machine returns the machine of that name, and creates it if there is none. A new machine has an address
// in 127.1.0.0/16, a DNS record for it, and a clock that is off by less than a millisecond.
func (w *World) Machine(name string) *Machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.machines[name]
	if m == nil {
		number := len(w.machines) + 1
		m = &Machine{world: w, name: name, ip: netip.AddrFrom4([4]byte{127, 1, byte(number >> 8), byte(number)})}
		m.tickOffset = time.Duration(number) * tickStep
		m.SetClock(rand.N(time.Millisecond))
		m.SetSyncTime(SyncDefault)
		m.SetFreeSpace(DiskBytes)
		w.machines[name], w.dns.records[m.DNSName()] = m, m.ip
	}
	return m
}

// DNSName returns the machine's name in the resolver.
func (m *Machine) DNSName() string { return m.name + Domain }

// IP returns the machine's own address.
func (m *Machine) IP() netip.Addr { return m.ip }

// SetClock steps the machine's wall clock to the true time plus skew.
func (m *Machine) SetClock(skew time.Duration) { m.skew.Store(int64(skew)) }

// SetSyncTime makes each later disk sync take from one to two times d, which must be positive.
func (m *Machine) SetSyncTime(d time.Duration) { m.sync.Store(int64(d)) }

// SetDiskHangs starts or ends a period in which no sync returns. Unlike a long sync time, it can end at any moment.
func (m *Machine) SetDiskHangs(hangs bool) { m.diskHangs.Store(hangs) }

// SetFreeSpace sets the free space that the disk reports. Writes do not change it, and never fail for lack of space.
func (m *Machine) SetFreeSpace(bytes int64) { m.freeBytes.Store(bytes) }

func (m *Machine) statfs(path string, stat *unix.Statfs_t) error {
	if err := unix.Statfs(path, stat); err != nil {
		return err
	}
	stat.Blocks, stat.Bavail = DiskBytes/uint64(stat.Bsize), uint64(m.freeBytes.Load())/uint64(stat.Bsize)
	return nil
}

func (m *Machine) now() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) }

func (m *Machine) syncTime() time.Duration {
	least := time.Duration(m.sync.Load())
	return least + rand.N(least)
}
