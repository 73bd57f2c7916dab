/** Saves edits of a person's access, and asks first if they widen it. */
import { useState } from 'react'
import { type AccessChange, folderContaining, isWidening } from '../../../src/base/write-scope'
import { type Role, setUser, type User } from '../api/people'
import { type AccessEdit, type AccessPlan, planEdit } from '../state/access'
import { displayNameOf } from '../state/person'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { ACCESS_NAMES, ROLE_NAMES } from './terms'

function isPromotion({ user, edit: { role } }: AccessPlan): boolean {
  return role !== user.role && (role === 'admin' || (role === 'writer' && user.role === 'reader'))
}

/**
 * Returns a function that saves an edit, and the dialog for its question, which the caller must
 * render.
 */
export function useAccessEdit() {
  const [asked, setAsked] = useState<{ plan: AccessPlan; answer(isYes: boolean): void }>()
  /**
   * Saves an edit, and returns the node's response, or undefined if the admin has declined.
   *
   * @param isObvious identifies the effects that the admin has asked for in so many words
   * @throws ApiError
   */
  const save = async (
    name: string,
    editFor: (user: User) => AccessEdit,
    isObvious: (effect: AccessChange) => boolean = () => false,
  ) => {
    const plan = await planEdit(name, editFor)
    if (isPromotion(plan) || plan.effects.some((each) => isWidening(each) && !isObvious(each))) {
      const isYes = await new Promise<boolean>((answer) => setAsked({ plan, answer }))
      setAsked(undefined)
      if (!isYes) return undefined
    }
    return setUser({ name, ...plan.edit })
  }
  const question = (
    <MessageBox
      title="Give more access"
      isOpen={asked !== undefined}
      onClose={() => asked?.answer(false)}
    >
      {asked && <Difference plan={asked.plan} onAnswer={asked.answer} />}
    </MessageBox>
  )
  return { save, question }
}

function Difference({ plan, onAnswer }: { plan: AccessPlan; onAnswer(isYes: boolean): void }) {
  const { user, edit, effects, dropped } = plan
  const who = displayNameOf(user)
  const line = (what: string, before: string, after: string, isMore: boolean) => (
    <li key={what}>
      <span className="grow">{what}</span>{' '}
      <span className="flex">
        <span className="muted">{before}</span> <Icon name="right" small />
        <span className="sr">becomes</span> {isMore ? <b>{after}</b> : after}
      </span>
    </li>
  )
  return (
    <div className="difference">
      <h2>Give {who} more access?</h2>
      <ul>
        {edit.role &&
          isPromotion(plan) &&
          line('Role', ROLE_NAMES[user.role as Role], ROLE_NAMES[edit.role], true)}
        {effects.map((effect) =>
          line(
            effect.path === '/' ? 'The whole drive' : effect.path,
            ACCESS_NAMES[effect.before],
            ACCESS_NAMES[effect.after],
            isWidening(effect),
          ),
        )}
        {edit.role === 'admin' &&
          line('People, machines and settings', 'No access', 'Can manage', true)}
      </ul>
      {edit.role !== 'admin' && <Inheritance plan={plan} />}
      {dropped.length > 0 && (
        <p className="note warn">
          This also removes {who}’s permission for {dropped.join(', ')}. Restoring a deleted folder
          won’t bring it back.
        </p>
      )}
      <div className="flex">
        <button type="button" className="btn main" onClick={() => onAnswer(true)}>
          Give access
        </button>
        <button type="button" className="btn" onClick={() => onAnswer(false)}>
          Cancel
        </button>
      </div>
    </div>
  )
}

/** Explains why removing a folder gives more access to it, and how to take all access away. */
function Inheritance({ plan: { user, after, effects } }: { plan: AccessPlan }) {
  const who = displayNameOf(user)
  return effects.filter(isWidening).map(({ path }) => {
    const source = folderContaining(after, path)
    if (source === path || !user.paths.includes(path)) return null
    const outer = source === '/' ? 'the whole drive' : source
    const advice =
      source === '/'
        ? `choose ${who}’s folders under People in Settings`
        : `first remove ${who} from ${source}, or move the folder out of it`
    return (
      <p key={path} className="muted">
        {who} is an editor of {outer}, which includes {path} once its own permission is removed. To
        take away all access, {advice}.
      </p>
    )
  })
}
