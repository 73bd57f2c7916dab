/** Saves edits of a person's access, and asks first if they widen it. */
import { useState } from 'react'
import { type AccessChange, isWidening } from '../../../src/base/write-scope'
import { setUser, type User } from '../api/people'
import { type AccessEdit, type AccessPlan, planEdit } from '../state/access'
import { displayNameOf } from '../state/person'
import { Icon } from '../ui/icons'
import { MessageBox } from '../ui/message-box'
import { ACCESS_NAMES } from './terms'

const isPromotion = ({ user, edit }: AccessPlan) => edit.role === 'admin' && user.role !== 'admin'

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
      <h2>Give {displayNameOf(plan.user)} more access?</h2>
      <ul>
        {plan.effects.map((effect) =>
          line(
            effect.path === '/' ? 'The whole drive' : effect.path,
            ACCESS_NAMES[effect.before],
            ACCESS_NAMES[effect.after],
            isWidening(effect),
          ),
        )}
        {isPromotion(plan) &&
          line('People, machines and settings', 'No access', 'Can manage', true)}
      </ul>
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
