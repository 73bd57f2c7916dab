/**
 * Records who wants a pin. One CID has one pin, which may be wanted by the node's owner and by any
 * number of publishers at the same time. It lasts as long as the longest of their claims.
 */

/** One party's wish to keep a CID pinned. */
export interface PinClaim {
  /** {@link OWNER}, a publisher's peer id, or any other key that the caller chooses. */
  by: string
  /** In milliseconds since the epoch. Absent if the claim never expires. */
  expiresAt?: number
}

/** The claimant of the pins that a person has made on this node. */
export const OWNER = ''
/**
 * The expiry time of an ended pin. It is neither public nor listed among the pins, but keeps its chunks
 * until their space is needed.
 */
export const ENDED_AT = 0

interface Claimed {
  expiresAt?: number
  claims?: PinClaim[]
}

/** Returns the claims of a pin, including expired ones. An ended pin has those that ended it. */
export function claimsOf({ claims, expiresAt }: Claimed): PinClaim[] {
  return claims ?? [{ by: OWNER, ...(expiresAt !== undefined && { expiresAt }) }]
}

/** Returns the fields of a pin that has these claims. There must be at least one. */
export function claimedBy(claims: PinClaim[]): Claimed {
  const expiresAt = Math.max(...claims.map(({ expiresAt = Infinity }) => expiresAt))
  return {
    ...(expiresAt !== Infinity && { expiresAt }),
    ...(claims.some(({ by }) => by !== OWNER) && { claims }),
  }
}

/** Returns the name of a pin that only a publisher has asked for. */
export function copyName(publisher: string): string {
  return `copy for ${publisher}`
}
