//! Input that is refused before anything runs.

use crate::{
    BuildPlan, DockerfileError, ErrorKind, MAX_DOCKERFILE_BYTES, MAX_INSTRUCTIONS, MAX_STAGES,
    PlanOptions,
};

fn refusal(text: &str) -> DockerfileError {
    BuildPlan::new(text, &PlanOptions::default()).unwrap_err()
}

fn check(kind: ErrorKind, cases: &[(&str, &str)]) {
    for &(instruction, cause) in cases {
        let error = refusal(&format!(
            "FROM base AS a\n# note\nRUN x \\\n y\n{instruction}"
        ));
        assert_eq!((error.line, error.kind), (5, kind), "{instruction}");
        assert!(error.message.contains(cause), "{instruction}: {error}");
    }
}

#[test]
fn mistakes_are_refused_with_their_line() {
    check(
        ErrorKind::Invalid,
        &[
            ("FETCH x", "FETCH"),
            ("RUN", "needs an argument"),
            ("RUN []", "needs a command"),
            ("RUN <<EOF\nx", "not closed"),
            ("RUN --mount=type=cache x", "target"),
            ("RUN --mount=type=secret,id=key,required x", "`key`"),
            ("RUN --mount=type=cache,target=/c,source=/d x", "from="),
            ("ADD ftp://example.com/a /a", "https://"),
            (
                "ADD --checksum=sha256:00 http://example.com/a /a",
                "sha256:00",
            ),
            ("ADD --checksum=sha256:00 a /a", "one source"),
            ("COPY https://example.com/a /a", "ADD"),
            ("COPY a", "destination"),
            ("COPY --chmod=999 a b", "999"),
            ("COPY --link --link a b", "twice"),
            ("COPY --from=a x y", "itself"),
            ("COPY --from=7 x y", "no stage 7"),
            ("COPY --from=$A x y", "variables"),
            ("COPY <<../a /b/\n../a", "file name"),
            ("ENV A=$B c", "NAME=VALUE"),
            ("ENV A=\"b", "closing"),
            ("ENV A=${B", "closing"),
            ("ENV A=${B:1}", "modifier"),
            ("EXPOSE 70000", "70000"),
            ("CMD [\"a\", 1]", "strings"),
            ("SHELL bash", "JSON"),
            ("STOPSIGNAL SIGNONE", "SIGNONE"),
            ("HEALTHCHECK --interval=5 CMD x", "duration"),
            ("LABEL dev.prism.base=host", "reserved"),
            ("ONBUILD FROM x", "ONBUILD"),
            ("FROM b AS A", "line 1"),
            ("FROM python:$V-slim", "python:-slim"),
            ("FROM ${V:?choose-one}", "choose-one"),
        ],
    );
}

#[test]
fn missing_features_are_refused_with_their_line() {
    check(
        ErrorKind::Unsupported,
        &[
            ("ADD https://example.com/a.git#$V /a", "Git"),
            ("ADD git@example.com:a.git /a", "Git"),
            ("RUN --mount=type=ssh,required x", "ssh"),
            ("RUN --mount=type=cache,target=/c,size=1 x", "`size`"),
            ("RUN --network=host x", "--network"),
            ("RUN --security=insecure x", "--security"),
            ("COPY --future a b", "--future"),
            ("FROM --platform=windows/amd64 b", "windows"),
        ],
    );
}

#[test]
fn a_file_must_start_like_a_dockerfile() {
    assert_eq!(
        refusal("").to_string(),
        "the Dockerfile has no FROM instruction"
    );
    assert_eq!(refusal("\nRUN x\nFROM a").line, 2);
    assert_eq!(
        refusal("# syntax=other/frontend\nFROM a").kind,
        ErrorKind::Unsupported
    );
}

#[test]
fn size_depth_and_expansion_are_bounded() {
    for (body, cause) in [
        ("#".repeat(MAX_DOCKERFILE_BYTES), "larger"),
        ("RUN x\n".repeat(MAX_INSTRUCTIONS), "instructions"),
        ("FROM a\n".repeat(MAX_STAGES), "stages"),
        ("ENV PATH=$PATH$PATH\n".repeat(64), "expanding"),
        (format!("USER {}", "${A:-".repeat(1000)), "nested"),
    ] {
        assert!(
            refusal(&format!("FROM base\n{body}"))
                .message
                .contains(cause),
            "{cause}"
        );
    }
}
