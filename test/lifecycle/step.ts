import type { Household } from './household.js'

/** A kind of event in a life. A step is written as `NAME` or `NAME:VARIANT`. */
export interface Step {
  /** Relative probability of the step in this state, from 0 to 1. */
  weight(home: Household): number
  /** The variants that are possible in this state. None means that the step is impossible. */
  variants(home: Household): readonly string[]
  run(home: Household, variant: string): Promise<void>
}

/** Returns the variants if the condition holds. By default there is one, without a name. */
export function when(condition: boolean, variants: readonly string[] = ['']): readonly string[] {
  return condition ? variants : []
}

/** Counts the steps so far that have this name. */
export function timesDone({ history }: Household, name: string): number {
  return history.filter((step) => step.split(':')[0] === name).length
}
