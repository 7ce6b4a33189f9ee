# Reads the reports of `swarmlab run --engine dockerd --format json`.

# Why a step, or any of its checks, was skipped.
def reasons: (select(.status == "skip") | .reason), (.checks[] | select(.status == "skip") | .seen) | strings;

def skipped_prerequisite: capture("depends on step `(?<id>[^`]+)`, which was skipped$").id;

# The IDs of the steps that were skipped, in whole or in part, because they or their prerequisites need IPVS or ESP.
def need_another_kernel:
  reduce .steps[] as $step ([];
    . as $found
    | if any($step | reasons; test("^Docker Engine needs (IPVS|IPsec)"), (skipped_prerequisite | IN($found[])))
      then . + [$step.id]
      else . end)
  | .[];

# Replaces steps with their results in the emulated machine.
def merge($emulated): INDEX($emulated.steps[]; .id) as $steps | .steps |= map($steps[.id] // .);

# A step or check may be skipped only if it can't run on this engine at all, or with a step that it needs.
def unexpected_skips:
  .steps[] | "\(.id): \(reasons | select(test("can't run with `--engine dockerd`|which was skipped$") | not))";

def passed: [.steps[] | select(.status == "pass")] | length;
