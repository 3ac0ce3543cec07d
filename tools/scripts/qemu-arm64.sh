#!/usr/bin/env bash
# Usage: tools/scripts/qemu-arm64.sh PROGRAM [ARGUMENT...]
# Runs a linux/arm64 program under qemu-user, without a binfmt_misc entry. The program's argv[0] is a script beside it
# that does the same, so that a test binary can start itself again.
set -euo pipefail
qemu=$(cd "$(dirname "$0")/../.." && pwd)/bin/qemu-aarch64 program=$(realpath "$1")
shift
script=$(mktemp "$program.XXXXXX")
printf '#!/usr/bin/env bash\nexec %q -0 "$0" %q "$@"\n' "$qemu" "$program" >"$script"
chmod +x "$script"
mv "$script" "$program.sh"
exec "$program.sh" "$@"
