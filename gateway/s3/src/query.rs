//! Requests to STS and IAM, which both come as `POST /` with a form.

use crate::access::Asker;
use crate::error::of_iam;
use crate::exchange::Exchange;
use crate::front::{read_up_to, typed};
use crate::gateway::Inner;
use crate::operations::ASSUME_ROLE;
use crate::origin::Origin;
use crate::target::Target;
use http::Response;
use http::request::Parts;
use nacre_iam::{Parameters, escape};
use s3s::{Body, S3Result};
use std::rc::Rc;

const BODY_BYTES_MAX: usize = 64 << 10;
const STS: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
const IAM: &str = "https://iam.amazonaws.com/doc/2010-05-08/";

impl Inner {
    pub async fn query(
        &self,
        parts: Parts,
        target: Target,
        origin: Origin,
        exchange: &Rc<Exchange>,
    ) -> Response<Body> {
        match self.serve_query(parts, target, origin, exchange).await {
            Ok(xml) => typed(200, "text/xml", xml),
            Err(error) => {
                let (code, message) =
                    (error.code().as_str(), escape(error.message().unwrap_or_default()));
                let xml = format!(
                    "<ErrorResponse xmlns=\"{STS}\"><Error><Code>{code}</Code><Message>{message}\
                     </Message></Error><RequestId>{}</RequestId></ErrorResponse>",
                    exchange.id
                );
                typed(error.status_code().map_or(500, u16::from), "text/xml", xml)
            }
        }
    }

    async fn serve_query(
        &self,
        mut parts: Parts,
        mut target: Target,
        origin: Origin,
        exchange: &Rc<Exchange>,
    ) -> S3Result<String> {
        let body = read_up_to(exchange.payload.clone(), BODY_BYTES_MAX, None).await?;
        let hash = crate::signature::v4::sha256(&body);
        let (identity, _) = self.authenticate(&mut parts, &mut target, Some(&hash)).await?;
        let pairs =
            form_urlencoded::parse(&body).into_owned().chain(std::mem::take(&mut target.query));
        let parameters = Parameters::new(pairs.collect()).map_err(of_iam)?;
        let action = parameters.get("Action").unwrap_or_default();
        let (charge, identity) = match action {
            "AssumeRoleWithWebIdentity" => {
                (self.admit_sign_in(exchange).await?, Default::default())
            }
            _ => (self.admit(&identity, exchange).await?, identity),
        };
        let asker = Asker::new(
            identity,
            ASSUME_ROLE,
            target,
            parts.headers,
            origin,
            exchange.clone(),
            charge,
        );
        static IAM_ACTIONS: std::sync::LazyLock<Vec<String>> =
            std::sync::LazyLock::new(nacre_iam::action_names);
        let mut known =
            crate::sts::ACTIONS.into_iter().chain(IAM_ACTIONS.iter().map(String::as_str));
        let Some(action) = known.find(|it| *it == action) else {
            asker.account()?;
            let text =
                format!("the action '{action:.80}' is not supported by this gateway's STS and IAM");
            return Err(crate::error::custom("InvalidAction", 400, text));
        };
        exchange.facts.borrow_mut().operation = Some(action);
        let (namespace, result) = match crate::sts::ACTIONS.contains(&action) {
            true => (STS, self.sts(&asker, action, &parameters).await?),
            false => (IAM, self.iam(&asker, action, &parameters).await?),
        };
        Ok(nacre_iam::response(action, namespace, &result, &exchange.id))
    }
}
