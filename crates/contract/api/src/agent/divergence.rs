//! The view of a replay that left its recorded path.

wire! {
    /// The point at which a replay left its recorded path.
    pub struct DivergenceView {
        /// The recorded step that the program did not request.
        pub recorded: DivergentStep,
        /// The call that the program made instead. It has had no effect.
        pub requested: DivergentStep,
        /// Whether another version of the program may have recorded the step.
        pub upgraded: bool,
    }

    /// One side of a divergence.
    pub struct DivergentStep {
        /// The step's kind, `stash`, `cancel_steps` or `complete`.
        pub kind: String,
        /// Name of the step, or of a stash's fiber.
        pub name: String,
        /// Start of the input, with secrets masked.
        pub preview: Option<String>,
    }
}

impl DivergenceView {
    /// The fix that repeats no effect.
    pub const fn advice(&self) -> &'static str {
        match self.upgraded {
            true => {
                "go back to the previous program, or limit the change to new steps with prism.pin or prism.patched"
            }
            false => {
                "make the program request the recorded step; clocks, random numbers and outside data belong inside steps"
            }
        }
    }
}

impl std::fmt::Display for DivergentStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.name.as_str() {
            "" => f.write_str(&self.kind)?,
            name => write!(f, "{name} ({})", self.kind)?,
        }
        self.preview
            .iter()
            .try_for_each(|preview| write!(f, " {preview}"))
    }
}
