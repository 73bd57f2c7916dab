/** All deliberate bugs. Each one is found by one check; `npm run test:bugs` makes sure of that. */
import { DAMAGE_BUGS } from './damage.js'
import { ELECTION_BUGS } from './elections.js'
import { MEMBER_BUGS } from './members.js'
import { REPLICATION_BUGS } from './replication.js'
import { SERVICE_BUGS } from './service.js'
import { SET_BACK_BUGS } from './set-backs.js'

export const BUGS = [
  ...ELECTION_BUGS,
  ...REPLICATION_BUGS,
  ...MEMBER_BUGS,
  ...DAMAGE_BUGS,
  ...SET_BACK_BUGS,
  ...SERVICE_BUGS,
]
