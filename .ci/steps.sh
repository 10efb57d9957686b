# What .ci/run and .ci/release-check share: the environment of a check, and how to run one. Source it in the root.

# The checkout may belong to another user, and the checks read its history.
n=${GIT_CONFIG_COUNT:-0}
export "GIT_CONFIG_KEY_$n=safe.directory" "GIT_CONFIG_VALUE_$n=$PWD" GIT_CONFIG_COUNT=$((n + 1))
# No result comes from the test cache, and no selection from the caller.
export TESTFLAGS=-count=1 ONLY='' QUICK='' MAKEFLAGS=''
for name in "${!E2E_@}"; do
  [ "$name" = E2E_CACHE ] || unset "$name"
done

results=$(mktemp -d)
trap 'rm -rf "$results"' EXIT
export TEST_RESULTS=$results/tests
touch "$TEST_RESULTS"

# step NICENESS TARGET [VARIABLE=VALUE…] runs make, and notes its result and time. Each line of output names its target.
step() {
  local niceness=$1 target=$2 result=ok times TIMEFORMAT='%0R %0U %0S'
  local make=(make)
  [ "$target" != test ] || make=(.ci/unprivileged make) # README promises this target to every user
  shift
  times=$(mktemp -p "$results")
  echo "$target" >"$times.running"
  { time .ci/once nice -n "$niceness" "${make[@]}" --no-print-directory "$@" 2>&1 | sed -u "s/^/$target: /"; } 2>"$times" || result=FAILED
  echo "$target $result $(cat "$times")" >>"$results/steps"
  rm "$times.running"
  [ $result = ok ]
}
