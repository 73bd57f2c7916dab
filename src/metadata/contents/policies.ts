/**
 * Policies define how files are stored. `default`, `public`, `N-copies` and erasure codes such as
 * `4+2` are built in. The cluster state has a record for every other policy, and for `default` or
 * `public` if they have been modified.
 */

import type { AbortOptions, DpsError } from '../../base/index.js'
import { type ErasureCode, erasureCodeOf } from '../../content/index.js'
import type { Policy } from '../../wire/state/types.js'
import {
  type Getter,
  type KeyText,
  stateError,
  textOfKey,
  type View,
} from '../state-machine/index.js'
import { POLICIES, POLICY_USES } from './codec.js'
import { INDEX } from './extents.js'
import { ALL_POLICIES, policyKey, policyNameOf, policyUsesKey } from './keys.js'
import { DEFAULT_COPIES } from './limits.js'

/**
 * The reserved policy name for slices. It can't be assigned to a path, so slices are always
 * private.
 */
export const SLICE_POLICY = 'slice'

/**
 * Resolves an extent's policy names to policies. A file's index is stored as full copies, as many
 * as a small file would get.
 */
function lookUpAll(names: readonly string[], policyOf: PolicyLookup): Policy[] {
  return names.map((name) => {
    if (!name.startsWith(INDEX)) return policyOf(name)
    const shards = copiesWanted([name.slice(INDEX.length)], policyOf)
    return { needed: 1, shards, announce: false }
  })
}

/** Looks up a policy by name. Unknown names resolve to `default`. */
export type PolicyLookup = (name: string) => Policy

const DEFAULT: Policy = { needed: 1, shards: DEFAULT_COPIES, announce: false }

/** The built-in policies that can be changed. */
export const CHANGEABLE: ReadonlyMap<string, Policy> = new Map([
  ['default', DEFAULT],
  ['public', { ...DEFAULT, announce: true }],
])

/**
 * Returns the policy that a self-describing name such as `2-copies` or `4+2` stands for, or
 * undefined for other names. These policies can't be changed.
 */
export function describedPolicy(name: string): Policy | undefined {
  const [, copies] = /^([1-9])-copies$/.exec(name) ?? []
  if (copies !== undefined) return { needed: 1, shards: Number(copies), announce: false }
  const code = erasureCodeOf(name)
  return code && { needed: code.data, shards: code.data + code.parity, announce: false }
}

/**
 * Returns the unmodified `default` or `public` policy, or the policy that a name such as `2-copies`
 * or `4+2` stands for. Returns undefined for other names.
 */
export function builtInPolicy(name: string): Policy | undefined {
  return CHANGEABLE.get(name) ?? describedPolicy(name)
}

/**
 * Returns the stored policy with this name, falling back to the built-in one. Returns undefined if
 * neither exists.
 */
export function policyNamed(state: Getter, name: string): Policy | undefined {
  return state.get(policyKey(name))?.record(POLICIES) ?? builtInPolicy(name)
}

/**
 * Checks whether files with this policy are publicly readable. This property can't change while a
 * file or folder uses the policy.
 */
export function isPublicPolicy(state: Getter, name: string): boolean {
  return (builtInPolicy(name) ?? policyNamed(state, name))?.announce === true
}

/**
 * Returns the policy that replaces a public one when public access ends. That is `default`, unless
 * the files would lose redundancy with it.
 */
export function privateCounterpart(state: Getter, name: string): string {
  const policyOf = policiesOf(state)
  const { needed, shards } = policyOf(name)
  if (shards - needed <= failuresToleratedByPolicy(policyOf('default'))) return 'default'
  const described = describingName({ needed, shards })
  return describedPolicy(described) ? described : 'default'
}

/** Returns a private policy with the redundancy of this one, for use inside a public folder. */
export function privateTwin(state: Getter, name: string): string {
  const described = describingName(policiesOf(state)(name))
  return describedPolicy(described) ? described : '9-copies'
}

/** Returns the self-describing name, such as `2-copies` or `4+2`, of a policy's redundancy. */
export function describingName({ needed, shards }: Pick<Policy, 'needed' | 'shards'>): string {
  return needed === 1 ? `${shards}-copies` : `${needed}+${shards - needed}`
}

/** Creates the NOT_FOUND error for a policy that doesn't exist. */
export function unknownPolicy(name: string): DpsError {
  return stateError('unknownPolicy', name)
}

/** Returns a function that looks up policies in `state`. Unknown names resolve to `default`. */
export function policiesOf(state: Getter): PolicyLookup {
  return (name) => policyNamed(state, name) ?? policyNamed(state, 'default')!
}

const BUILT_IN: PolicyLookup = (name) => builtInPolicy(name) ?? DEFAULT

/** Returns the policies that have a stored record, sorted by name. */
export async function storedPolicies(
  view: View,
  options: AbortOptions = {},
): Promise<Map<string, Policy>> {
  const found = new Map<string, Policy>()
  for await (const rows of view.range(ALL_POLICIES, options)) {
    for (const [key, value] of rows) {
      found.set(policyNameOf(textOfKey(key))!, POLICIES.decode(value))
    }
  }
  return found
}

/**
 * Returns the number of entries that use this policy. Always 0 for built-in policies, whose uses
 * are not counted.
 */
export function policyUses(state: Getter, name: string): number {
  return state.get(policyUsesKey(name))?.record(POLICY_USES) ?? 0
}

/** Returns how many node failures a file with this policy can tolerate while staying readable. */
export function failuresToleratedByPolicy({
  needed,
  shards,
}: Pick<Policy, 'needed' | 'shards'>): number {
  return shards - needed
}

/**
 * Returns how many node failures a file with this policy can tolerate in a cluster with this many
 * nodes. With too few for the policy, it is stored as full copies on those that exist.
 */
export function failuresToleratedOn(nodes: number, policy: Policy): number {
  return Math.max(0, Math.min(failuresToleratedByPolicy(policy), nodes - 1))
}

/** Returns how many node failures the strictest of an extent's policies is meant to tolerate. */
export function failuresToleratedByPolicies(
  names: readonly string[],
  policyOf: PolicyLookup = BUILT_IN,
): number {
  const policies = lookUpAll(names.length === 0 ? ['default'] : names, policyOf)
  return Math.max(...policies.map(failuresToleratedByPolicy))
}

/**
 * Returns how many full copies an extent with these policies should have. This also applies to
 * erasure-coded policies, because small files are initially stored as full copies.
 */
export function copiesWanted(names: readonly string[], policyOf: PolicyLookup = BUILT_IN): number {
  if (names.length === 0) return policyOf('default').shards
  const copies = lookUpAll(names, policyOf).map(({ needed, shards, minCopies = 0 }) => {
    return needed === 1 ? shards : Math.max(DEFAULT_COPIES, minCopies, shards - needed + 1)
  })
  return Math.max(...copies)
}

/**
 * Returns the erasure code that an extent with these policies should use, or undefined for full
 * copies. The strictest policy wins, meaning the one that tolerates the most failures. In a tie,
 * full copies are preferred.
 */
export function codeWanted(
  names: readonly string[],
  policyOf: PolicyLookup = BUILT_IN,
): ErasureCode | undefined {
  const [strictest] = lookUpAll(names, policyOf).sort(
    (a, b) => failuresToleratedByPolicy(b) - failuresToleratedByPolicy(a) || a.needed - b.needed,
  )
  if (strictest === undefined || strictest.needed === 1) return undefined
  return { data: strictest.needed, parity: failuresToleratedByPolicy(strictest) }
}

/**
 * Checks whether an extent may keep its current erasure code. This is the case if one of its
 * policies specifies that code and no other policy tolerates more failures.
 */
export function isCodeWanted(
  names: readonly string[],
  code: Pick<Policy, 'needed' | 'shards'>,
  policyOf: PolicyLookup = BUILT_IN,
): boolean {
  const policies = lookUpAll(names, policyOf)
  const isNamed = policies.some(({ needed, shards }) => {
    return needed === code.needed && shards === code.shards
  })
  return (
    isNamed &&
    policies.every((each) => failuresToleratedByPolicy(each) <= failuresToleratedByPolicy(code))
  )
}

/** An in-memory cache of a replica's policies. */
export class PolicyTable {
  readonly #stored = new Map<string, Policy>()

  readonly of: PolicyLookup = (name) =>
    this.#stored.get(name) ?? builtInPolicy(name) ?? this.#default

  get #default(): Policy {
    return this.#stored.get('default') ?? DEFAULT
  }

  /** Loads all stored policies from the state. */
  async load(view: View, options: AbortOptions = {}): Promise<void> {
    for (const name of (await storedPolicies(view, options)).keys()) {
      this.update(policyKey(name), view)
    }
  }

  /**
   * Refreshes the cached policy that is stored under `key`. Keys of other records are ignored.
   *
   * @param key a key that a command has written
   */
  update(key: KeyText, state: Getter): void {
    const name = policyNameOf(key)
    if (name === undefined) return
    const policy = state.get(key)?.record(POLICIES)
    if (policy === undefined) this.#stored.delete(name)
    else this.#stored.set(name, policy)
  }
}
