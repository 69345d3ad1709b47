//! Moves agents between the versions of their type, and halts a version that fails.
//!
//! Every command ends by checking the agents that it touched. A deploy therefore needs only one
//! sweep over the others, whose cursor is stored, so that a new leader continues it.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_types::AgentId;

use super::Draft;
use crate::limits::BATCH_CHANGES;
use crate::{
    AgentPhase, AgentReason, AgentType, RecordKey, RolloutHalt, StepRecord, StepState, Text, Trial,
    TypeMembership, Upgrade,
};

/// Consecutive crashes that fail a trial. Waiting until the agent parks would let more agents wake.
const TRIAL_CRASHES: u8 = 3;
/// Failures that halt a rollout if each may have another cause than the version: an interrupted
/// step, or a failed turn.
const DOUBTFUL_FAILURES: u64 = 3;

impl Draft<'_> {
    /// Updates the types and versions of the touched agents. `is_loss` is set if a node was lost.
    pub fn follow_types(&mut self, is_loss: bool) {
        let agents = self.agents.values();
        let members = agents.filter_map(|agent| Some((agent.id, agent.membership.as_ref()?.of)));
        let mut deleted = BTreeMap::<AgentId, usize>::new();
        for (id, of) in Vec::from_iter(members) {
            if self.deleted.contains(&id) {
                *deleted.entry(of).or_default() += 1;
                continue;
            }
            self.judge_trial(id, is_loss);
            if let Some(record) = self.type_with_id(of) {
                self.move_if_due(&record, id);
            }
        }
        for (of, count) in deleted {
            if let Some(record) = self.type_with_id(of).filter(|record| record.deleting)
                && self.table.member_count(of) == count
            {
                self.remove(RecordKey::Type(
                    record.namespace.clone(),
                    record.name.clone(),
                ));
            }
        }
    }

    fn type_with_id(&self, id: AgentId) -> Option<Arc<AgentType>> {
        let stored = self.table.type_by_id(id)?;
        self.agent_type(&stored.namespace, &stored.name)
    }

    fn judge_trial(&mut self, id: AgentId, is_loss: bool) {
        let agent = self.agent(id);
        let (Some(old), Some(member)) = (self.table.agent(id), agent.membership.as_deref()) else {
            return;
        };
        let member = *member;
        // An actor also waits after a turn that failed.
        let has_worked = agent.phase == AgentPhase::Completed
            || (agent.phase == AgentPhase::Waiting && !agent.uses_turns())
            || self.ended_turn == Some((id, true));
        let has_stopped = agent.program_fault().is_some() && old.program_fault().is_none();
        // The message of a turn that broke the earlier program may break any.
        let has_failed = ((has_stopped && !is_loss) || agent.failed_starts >= TRIAL_CRASHES)
            && !agent.open_turn().is_some_and(|turn| turn.inherited);
        let trial = match member.trial {
            Trial::Untried if agent.fence != old.fence => Trial::Started,
            Trial::Started | Trial::Passed if has_failed => Trial::Failed,
            Trial::Started if has_worked => Trial::Passed,
            Trial::Started if self.ended_turn == Some((id, false)) => {
                return self.count_failed_turn(id, member);
            }
            Trial::Failed if has_worked => return self.mark_tested(member, true),
            _ => return,
        };
        self.set_membership(id, TypeMembership { trial, ..member });
        if trial != Trial::Started {
            self.count_trial(id, member, trial);
        }
    }

    /// Notes an outcome on a version that has yet to work.
    fn mark_tested(&mut self, member: TypeMembership, has_worked: bool) {
        if let Some(record) = self.type_with_id(member.of)
            && record.version(member.version).is_some_and(|it| it.untested)
        {
            let mut record = Arc::unwrap_or_clone(record);
            for version in record
                .versions
                .iter_mut()
                .filter(|it| it.number == member.version)
            {
                (version.untested, version.has_failed) = (!has_worked, !has_worked);
            }
            self.put_type(record);
        }
    }

    /// Halts a version on which several turns have failed, and none has succeeded.
    fn count_failed_turn(&mut self, id: AgentId, member: TypeMembership) {
        self.mark_tested(member, false);
        let Some(record) = self.type_with_id(member.of).filter(|record| {
            member.version == record.current
                && record.version(member.version).is_some_and(|it| it.untested)
                && record.can_halt()
        }) else {
            return;
        };
        let mut record = Arc::unwrap_or_clone(record);
        let has_others = self
            .table
            .below_type(&record, &record.prefix())
            .any(|it| it.id != id);
        let rollout = &mut record.rollout;
        rollout.failed_turns += 1;
        rollout.sole_failure =
            (rollout.failed_turns == 1 || rollout.sole_failure == Some(id)).then_some(id);
        // One user's messages must not take the version from the others.
        let blames_version = rollout.sole_failure.is_none() || !has_others;
        if rollout.failed_turns >= DOUBTFUL_FAILURES && blames_version {
            let message = format!(
                "the first {} turns on version {} failed, most recently in {}",
                rollout.failed_turns,
                member.version,
                self.agent(id).name
            );
            halt(&mut record, message.into(), false);
        }
        self.put_type(record);
    }

    /// `member` is the agent's membership before the outcome.
    fn count_trial(&mut self, id: AgentId, member: TypeMembership, outcome: Trial) {
        self.mark_tested(member, outcome == Trial::Passed);
        let Some(record) = self.type_with_id(member.of) else {
            return;
        };
        let is_settled = record.rollout.is_settled(self.now);
        let is_first_replay = member.moved && member.trial == Trial::Started;
        if member.version != record.current || (is_settled && !is_first_replay) {
            return;
        }
        let mut record = Arc::unwrap_or_clone(record);
        let tally = match member.moved {
            true => &mut record.rollout.moved,
            false => &mut record.rollout.fresh,
        };
        if outcome == Trial::Passed {
            tally.passed += 1;
            return self.put_type(record);
        }
        tally.failed += 1;
        tally.passed = tally
            .passed
            .saturating_sub((member.trial == Trial::Passed).into());
        let (failed, total) = (tally.failed, tally.failed + tally.passed);
        let agent = self.agent(id);
        let reason = agent.program_fault().unwrap_or(AgentReason::CrashLoop);
        let is_too_many = failed * 100 > total * u64::from(record.max_failure_percent)
            && (reason != AgentReason::UnknownOutcome || failed >= DOUBTFUL_FAILURES);
        // An added step would park every agent that has handled a message.
        if (is_too_many || agent.added_step().is_some()) && record.can_halt() {
            let kind = if member.moved { "upgraded" } else { "new" };
            let message = format!(
                "{failed} of {total} {kind} agents failed on version {}, most recently {} ({reason})",
                member.version, agent.name
            );
            halt(&mut record, message.into(), is_settled);
        }
        self.put_type(record);
    }

    fn set_membership(&mut self, id: AgentId, membership: TypeMembership) {
        self.update(id, |agent| agent.membership = Some(Box::new(membership)));
    }

    /// Changes only the agent's own record and its open steps, which are never archived.
    fn move_if_due(&mut self, of: &AgentType, id: AgentId) {
        let agent = self.agent(id);
        let Some((_, standing)) = agent.standing() else {
            return;
        };
        let target = of.target_for(standing).filter(|_| of.can_move(standing));
        let (Some(to), Some(old)) = (
            target.and_then(|number| of.version(number)),
            agent.membership.as_deref().copied(),
        ) else {
            return;
        };
        let template = &to.template;
        let is_new_program = agent.program != template.program;
        let resumes = is_new_program && of.resumes(standing);
        let moved = agent.fence > u64::from(agent.is_starting());
        let upgrade = Upgrade {
            request: template.program,
            program: template.program,
            grace: template.grace,
            methods: template.methods.clone(),
            interrupts_turn: false,
        };
        if self.upgrade(id, &upgrade).is_err() {
            return;
        }
        if is_new_program {
            // Methods that the old program declared would refuse the calls that wake the new one.
            self.update(id, |agent| agent.methods = upgrade.methods.map(Box::new));
        }
        let has_passed = old.trial == Trial::Passed;
        let returns = old.trial == Trial::Untried && old.previous == Some(to.number);
        let membership = TypeMembership {
            of: of.id,
            version: to.number,
            trial: match returns || (has_passed && !is_new_program) {
                true => Trial::Passed,
                false => Trial::Untried,
            },
            moved,
            previous: has_passed.then_some(old.version).or(old.previous),
        };
        self.set_membership(id, membership);
        if resumes {
            self.resume_after_move(id);
        }
    }

    /// Like a resume without flags, except that a pause stays and so do steps that need a decision.
    fn resume_after_move(&mut self, id: AgentId) {
        use AgentReason::{AttemptsExhausted, CrashLoop, ProgramFailed};
        let is_retryable = |step: &StepRecord| {
            matches!(
                step.blocked,
                Some(AttemptsExhausted | CrashLoop | ProgramFailed)
            ) && step.job().is_none()
                && step.state != StepState::Running
        };
        for step in self.open_steps(id) {
            if is_retryable(&step) && self.resolve(step, None).is_err() {
                return;
            }
        }
        self.unpark(id);
    }

    /// Continues a type's sweep.
    pub fn tick_type(&mut self, mut record: AgentType) {
        if let Some(after) = record.sweep.take() {
            record.sweep = self.visit_members(&record, &after, &mut |draft, id| {
                if record.deleting {
                    draft.delete(id);
                } else {
                    draft.move_if_due(&record, id);
                }
            });
        }
        if record.deleting && self.table.member_count(record.id) == 0 {
            return self.remove(RecordKey::Type(record.namespace, record.name));
        }
        self.put_type(record);
    }

    /// Visits a batch of a type's agents. Returns the cursor for the next batch, if there is one.
    pub fn visit_members(
        &mut self,
        of: &AgentType,
        after: &Text,
        visit: &mut dyn FnMut(&mut Self, AgentId),
    ) -> Option<Text> {
        let (table, mut last) = (self.table, &**after);
        for (visited, agent) in table.below_type(of, after).enumerate() {
            if visited >= BATCH_CHANGES || self.is_full() {
                return Some(last.into());
            }
            if agent.membership.is_some() && !self.deleted.contains(&agent.id) {
                visit(self, agent.id);
            }
            last = agent.name.as_str();
        }
        None
    }
}

/// A settled version fails only on old journals, so new agents keep getting it.
fn halt(record: &mut AgentType, message: Text, is_settled: bool) {
    let fallback = record.earlier().map(|it| it.number).filter(|_| !is_settled);
    record.rollout.halt = Some(RolloutHalt { message, fallback });
    record.restore_schedule();
    record.sweep = Some(record.prefix());
    for version in &mut record.versions {
        version.rejected |= version.number == record.current;
    }
}
